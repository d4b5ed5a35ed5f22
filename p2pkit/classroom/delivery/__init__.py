"""Delivery experiments in virtual time: live streaming, video on demand, patches."""

from p2pkit.classroom.delivery.live import Show, near_bound, rate_bound, show
from p2pkit.classroom.delivery.on_demand import piece_times
from p2pkit.classroom.delivery.patches import Rollout, rollback, rollout

__all__ = [
    "Rollout", "Show", "near_bound", "piece_times", "rate_bound", "rollback", "rollout",
    "show",
]  # fmt: skip
