"""Run generated Dags with the standard provider and with Handoff, and compare what happens."""
