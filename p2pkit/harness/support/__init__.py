"""What several tools of the harness need, and what depends on none of them."""
