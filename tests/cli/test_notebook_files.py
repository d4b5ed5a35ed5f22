"""A live view without its kernel becomes a static picture; other outputs are kept."""

import copy

from p2pkit.cli.jupyter_extension import STILL, WIDGET, update_stills


def output(html, **more):
    return {"data": {WIDGET: {"model_id": "7"}, STILL: html, **more}}


def book(*outputs):
    return {"cells": [{"source": "prose"}, {"outputs": list(outputs)}]}


VIEW = '<div class="p2pkit-still" data-view="p2pkit-ab" data-process="41">old</div>'


def data_of(notebook):
    return [one["data"] for one in notebook["cells"][1]["outputs"]]


def test_view_with_a_running_kernel_is_kept_and_its_picture_updated(tmp_path):
    (tmp_path / "p2pkit-ab.html").write_text(VIEW.replace("old", "new"))
    notebook = book(output(VIEW))

    update_stills(notebook, tmp_path, {"41"})

    assert WIDGET in data_of(notebook)[0]
    assert "new" in data_of(notebook)[0][STILL]


def test_view_without_a_kernel_is_replaced_by_its_last_picture(tmp_path):
    notebook = book(output([VIEW]))  # as stored in files: a list of lines

    update_stills(notebook, tmp_path, {"42"})

    assert data_of(notebook) == [{STILL: [VIEW]}]


def test_other_outputs_are_unchanged(tmp_path):
    others = book(
        output("<p>a progress bar</p>"),
        {"data": {STILL: VIEW}},
        {"data": {WIDGET: {"model_id": "8"}}},
        {"output_type": "stream", "text": "hi"},
    )
    before = copy.deepcopy(others)

    update_stills(others, tmp_path, set())

    assert others == before
