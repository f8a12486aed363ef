"""A short run of the coverage-guided fuzzer; the long one is ``python -m tests.unit.fuzz.run``."""

import pytest

from tests.unit.fuzz import run as fuzz


@pytest.mark.slow
@pytest.mark.skipif(not fuzz.is_available(), reason="atheris is not installed")
@pytest.mark.long
def test_decoders_keep_their_promises(capsys: pytest.CaptureFixture[str]) -> None:
    assert fuzz.main(["--inputs", "10000"]) == 0, capsys.readouterr().out
    assert "total: 10" in capsys.readouterr().out
