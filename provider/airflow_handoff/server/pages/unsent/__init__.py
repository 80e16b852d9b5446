"""What a user has entered on the request page but not yet sent."""
