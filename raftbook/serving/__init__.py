"""How clients reach the exchange. README.md explains the design."""
