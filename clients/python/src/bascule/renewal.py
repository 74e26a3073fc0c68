"""Notices when the files of a client's certificate were replaced."""

import math

from .context import CredentialFiles, Credentials
from .errors import Error

CHECK_INTERVAL = 1.0


class Renewal:
    """The files, and what they held when they were last usable. Not safe to share between threads."""

    def __init__(self, files: CredentialFiles, current: Credentials) -> None:
        self._files, self._current = files, current
        self._checked = -math.inf

    def changed(self, now: float) -> Credentials | None:
        """Returns new credentials, if any. Unusable files are ignored, since a renewal replaces them one by one."""
        if now - self._checked < CHECK_INTERVAL:
            return None
        self._checked = now
        try:
            found = self._files.read(again=True)
            if found == self._current:
                return None
            self._files.check(found)
            # The check opens the files itself, so it may have seen newer ones.
            if found != self._files.read(again=True):
                return None
        except Error:
            return None
        self._current = found
        return found
