"""Scripted scenarios, which the checks of labs apply to a student's code."""
