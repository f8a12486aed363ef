"""Print the slowest test files of JUnit reports: ``python tests/support/durations.py REPORT...``."""

import sys
from collections import Counter
from xml.etree import ElementTree

SHOWN = 10


def seconds_by_file(reports):
    """Return each file's wall time. A shared fixture counts for the first test that uses it."""
    seconds = Counter()
    for report in reports:
        for case in ElementTree.parse(report).iter("testcase"):
            seconds[case.get("file", case.get("name"))] += float(case.get("time", 0))
    return seconds


if __name__ == "__main__":
    print("The slowest files:")
    for file, spent_s in seconds_by_file(sys.argv[1:]).most_common(SHOWN):
        print(f"{spent_s:7.0f} s  {file}")
