"""Host processes: launching, controlling and stopping them."""
