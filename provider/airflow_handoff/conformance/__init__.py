"""The conformance test suite, which tests language SDKs against a simulated supervisor."""
