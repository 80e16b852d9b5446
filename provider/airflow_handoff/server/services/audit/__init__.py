"""Write the audit log, and read it for the history and the export."""
