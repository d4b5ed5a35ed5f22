"""The commands of the classroom: ``lab``, ``labs``, ``grade`` and ``bench``."""
