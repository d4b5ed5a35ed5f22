"""What is drawn (``picture``), and where (``layout`` and ``forces``)."""
