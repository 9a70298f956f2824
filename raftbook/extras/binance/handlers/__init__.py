"""The handlers of this API's requests."""
