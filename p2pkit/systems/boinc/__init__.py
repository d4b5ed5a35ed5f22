"""BOINC: volunteer computing on machines that the project cannot trust."""
