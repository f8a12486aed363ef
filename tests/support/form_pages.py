"""Fills in the portal's forms as a browser would, with Django's test client or a running portal."""

import html
import re
from html.parser import HTMLParser
from urllib.parse import urlencode

URLENCODED = "application/x-www-form-urlencoded"


class _Inputs(HTMLParser):
    def __init__(self, page):
        super().__init__()
        self.values, self._name, self._is_first = {}, None, False
        self.feed(page.partition('<form class="form page-form"')[2].partition("</form>")[0])

    def handle_starttag(self, tag, attributes):
        given = dict(attributes)
        if tag == "input" and (given.get("type") != "checkbox" or "checked" in given):
            self.values.setdefault(given["name"], []).append(given.get("value", "on" * ("checked" in given)))
        elif tag == "select" and "multiple" in given:
            self.values[given["name"]] = []
        elif tag in ("select", "textarea"):
            self._name, self._is_first = given["name"], True
            self.values.setdefault(self._name, []).append("")
        elif tag == "option" and self._name and (self._is_first or "selected" in given):
            self.values[self._name][-1], self._is_first = given.get("value", ""), False

    def handle_data(self, text):
        if self._name and self.lasttag == "textarea":
            self.values[self._name][-1] = re.sub("\r?\n", "\r\n", text.removeprefix("\n"))

    def handle_endtag(self, tag):
        if tag in ("select", "textarea"):
            self._name = None


class FormPage:
    """An open page. ``status``, ``page`` and ``location`` are those of the last response."""

    def __init__(self, client, url):
        self.client, self.url = client, url
        self.load()
        assert self.status == 200, (url, self.status)

    def load(self):
        return self._request("GET")

    @property
    def text(self):
        return " ".join(html.unescape(re.sub("<[^>]+>", " ", self.page.partition("<main")[2])).split())

    @property
    def errors(self):
        return html.unescape(" ".join(re.findall(r'(?:field-error"|"error")>([^<]+)', self.page)))

    def add_row(self, name, *cells):
        for at, cell in enumerate(cells):
            self.values[f"{name}-{at}"][-1] = cell
        return self

    def send(self, **values):
        """Press the first button. An empty list clears a check box."""
        return self._request("POST", urlencode(self.values | values, doseq=True).encode())

    def confirm(self):
        found = re.search(r'name="_confirmed" value="(\w+)"', self.page)
        assert found, self.errors or self.text
        return self.send(_confirmed=found[1])

    def save(self, **values):
        """Send the form, and confirm its preview if it has one."""
        if self.send(**values).status == 200:
            self.confirm()
        assert self.status == 302, self.errors or self.text
        return self

    def _request(self, method, body=b""):
        if hasattr(self.client, "generic"):
            response = self.client.generic(method, self.url, body, URLENCODED)
            self.status, headers, content = response.status_code, response.headers, response.content
        else:
            self.status, headers, content = self.client.request(method, self.url, body or None, URLENCODED)
        self.page, self.location = content.decode(), headers.get("location")
        self.values = _Inputs(self.page).values
        return self
