"""Runs Bascule's emulator for tests. With pytest, use the fixture `bascule`."""

from bascule_emulator.emulator import Emulator, EmulatorError

__all__ = ["Emulator", "EmulatorError"]
