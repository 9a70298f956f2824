"""What all requests and streams of this API share."""
