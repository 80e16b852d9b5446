"""Sans-I/O implementation of the wire protocol between a supervisor and a language runtime."""
