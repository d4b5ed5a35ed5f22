"""Support for lectures: the student's copy of the course, and packets to look at."""
