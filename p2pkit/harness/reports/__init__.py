"""Reports of a run that failed: its timeline, diagrams and HTML page."""
