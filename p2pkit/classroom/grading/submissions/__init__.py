"""What was handed in: whose each upload is, when it came, and which one counts.

- Reading a download: ``downloads``, ``platforms``, ``finding``, ``untouched``.
- Identifying students: ``register``, ``owners``.
- Keeping attempts: ``attempts``, ``ledger``, ``migration``.
- Dating them: ``times``, ``worksheets``, ``server_clock``, ``statuses``,
  ``extensions``.
- Choosing one: ``assignments``, ``spare_uploads``, ``choosing``.
"""
