"""A graded term with a written answer, and a teacher who operates the form."""

import json

import ipywidgets

from p2pkit.classroom import grading_form
from tests.classroom.grading.terms import LABS

SLUG = LABS[0]
MARK = {"grade": True, "solution": True, "grade_id": "why", "points": 10}
SETTINGS = f"""\
# Autumn term
roster = "r.csv"
timezone = "Europe/Berlin"
late.percent_per_day = 10  # as announced

[labs.{SLUG}]
due = 2026-11-05
"""
TEXTS = ipywidgets.HTML, ipywidgets.HTMLMath
HOSTILE = '<img src=x onerror="document.title=1"> <b>Loss</b> & $x^2$ **delay**'


def answered(text, points=0):
    """Return a notebook with a written answer; the fake grader gives it `points`."""
    metadata = {"nbgrader": MARK}
    cell = {"cell_type": "markdown", "id": "c", "metadata": metadata, "source": text}
    book = {"nbformat": 4, "nbformat_minor": 5, "cells": [cell]}
    return json.dumps(book | {"metadata": {"points": points}})


def submit(term, student, day, text, points):
    """Grade a download from Blackboard with one upload in November."""
    name = f"Lab_{student}_attempt_2026-11-{day:02}-10-00-00_{SLUG}.ipynb"
    term.grade(term.download(f"{student}{day}.zip", {name: answered(text, points)}))


def begin(term):
    """Ada is on time with 50 points, Ben a day late with 60, and Cy has no work."""
    term.write("course.toml", SETTINGS)
    term.write("r.csv", "id,name\nada,Ada L\nben,Ben M\ncy,Cy N\n")
    term.write(f"labs/source/{SLUG}/{SLUG}.ipynb", answered(""))
    submit(term, "ada", 4, HOSTILE, 50)
    submit(term, "ben", 6, "Because of timeouts.", 60)
    return term


class Teacher:
    """Finds the widgets of a new form by their labels."""

    def __init__(self, *settings, **folders):
        self.form = grading_form(*settings, **folders)

    def widgets(self):
        found = [self.form]
        for widget in found:
            found.extend(getattr(widget, "children", ()))
        return found

    def __getitem__(self, label):
        (found,) = (w for w in self.widgets() if getattr(w, "description", "") == label)
        return found

    def html(self):
        return "\n".join(w.value for w in self.widgets() if type(w) in TEXTS)

    def enter(self, **values):
        """Fill in and leave some fields, in order; return the page."""
        for label, value in values.items():
            self[label.replace("_", " ")].value = value
        return self.html()

    def press(self, label):
        """Press a visible button; return the page."""
        labeled = (w for w in self.widgets() if getattr(w, "description", "") == label)
        (button,) = (w for w in labeled if w.layout.display != "none")
        button.click()
        return self.html()
