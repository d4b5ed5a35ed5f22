"""Finds the messages that one call caused, and counts its hops and its bytes.

Start with ``summary``: the table, the sentence and the figure of a call come from it.

- Which messages are the call's: ``joined_log``, ``connections``, ``call_log``,
  ``broadcasts``, ``background``, ``pending``, ``uncounted``.
- Its summary: ``summary_builder``, ``hops``, ``accounts``, ``summary_text``;
  ``path_summary`` if there is only a trace.
- Who gave its result: ``result``, ``result_sources``, ``contents``.
- For a view: ``following``, ``lookup_steps``, ``narration``, ``steps``, ``packets``;
  ``silent_call`` if it sent nothing.
- For `measure_cost`: ``cost``, ``measured_calls``, ``cost_notes``, ``cost_packets``,
  ``cost_segments``.
- For injected packets: ``attack``, ``attack_messages``.
"""
