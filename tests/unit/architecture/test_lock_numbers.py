"""Two jobs that share the number of an advisory lock wait for each other, or skip their turn."""

import re
from collections import defaultdict

from tests import CHECKOUT

DEFINITION = re.compile(r'(?m)^(?:\w*_)?LOCK(?:_CLASS)?(?:: Final)? = (?:(\d\w*)|int.from_bytes\(b"(.*?)")')


def test_each_advisory_lock_has_its_own_number():
    users = defaultdict(list)
    for path in (*CHECKOUT.glob("nfvportal/**/*.py"), *CHECKOUT.glob("apps/**/*.py")):
        for number, text in DEFINITION.findall(path.read_text()):
            users[int(number, 0) if number else int.from_bytes(text.encode())].append(path.name)
    assert len(users) > 15
    assert [names for names in users.values() if len(names) > 1] == []
