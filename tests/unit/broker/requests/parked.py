"""A parking whose deadlines a test drives."""

from odradek.broker.requests.parking import Parking
from odradek.timer.clock import ManualClock
from odradek.timer.executor import InlineExecutor
from odradek.timer.purgatory import Purgatory
from odradek.timer.timer import SystemTimer


def manual_purgatory():
    return Purgatory("Hold", SystemTimer("Hold", ManualClock(), InlineExecutor()), reaper_enabled=False)


def open_parking(purgatory=None):
    parking = Parking()
    parking.open(purgatory or manual_purgatory())
    return parking
