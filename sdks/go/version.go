package airflowhandoff

// Version is the release of this SDK.
const Version = "0.7.0"
