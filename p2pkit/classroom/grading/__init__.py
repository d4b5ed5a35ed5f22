"""Grading: from a platform's download to grades and feedback.

``submissions/`` knows what was handed in, ``running/`` runs a notebook, and
``reports/`` writes the outcome. The modules here connect them:

- What they share: ``settings``, ``notebooks``, ``results``, ``result_facts``,
  ``version_errors``, ``written``.
- Final points: ``gradebook``, ``overrides``, ``bindings``, ``doubts``,
  ``ledger_doubts``; ``folder`` computes them from the ledger, and
  ``class_statistics`` summarizes them.
"""
