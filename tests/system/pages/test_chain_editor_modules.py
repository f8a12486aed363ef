"""The editor's modules that know no page: edits and undo, notations, merging."""

from typing import Any

import pytest
from playwright.sync_api import Page

from apps.chains.engine.nfs.parameters import SCHEMAS
from apps.chains.formats.definition import CHAIN_DEFAULTS, settings_check
from apps.chains.formats.named_params import resolved_params
from nfvportal.common.errors import InvalidInputError

MODULES = "/static/js/chains/"


@pytest.fixture
def page(module_page: Page) -> Page:
    """A page that these modules are loaded into."""
    return module_page


def run(page: Page, script: str, argument: Any = None) -> Any:
    """Run the body of an async function with the modules by their names and ``arg``."""
    names = ("model", "merge", "params", "notations")
    imports = "".join(f'const {name} = await import("{MODULES}{name}.js");' for name in names)
    return page.evaluate(f"async (arg) => {{ {imports} {script} }}", argument)


def test_every_edit_is_undone_and_redone(page: Page) -> None:
    """Whatever the edits, undoing all of them gives the first draft, redoing all gives the last."""
    script = """
    let seed = arg;
    const random = (limit) => { seed = (seed * 1103515245 + 12345) % 2147483648; return seed % limit; };
    const history = new model.EditHistory(model.draftOf({ name: "x" }));
    const seen = [history.present];
    for (let step = 0; step < 120; step += 1) {
      const { present } = history;
      const size = present.nfs.length;
      const edits = [
        () => model.addNf(present, ["vpn", "monitor", "firewall"][random(3)], random(size + 1)),
        () => model.moveNf(present, random(size + 1), random(size + 1)),
        () => (size > 6 ? model.removeNf(present, random(size)) : present),
        () => model.changeNf(present, random(size + 1), { params: { a: random(3) } }),
        () => ({ ...present, rate_pps: 1 + random(5) }),
        () => ({ ...present, match: { ...present.match, proto: model.PROTOCOLS[random(3)] } }),
      ];
      if (history.push(edits[random(edits.length)](), "edit")) seen.push(history.present);
    }
    const texts = seen.map(model.canonical);
    for (let at = seen.length - 1; at > 0; at -= 1) {
      if (model.canonical(history.present) !== texts[at]) return `undo at ${at}`;
      if (!history.undo()) return `nothing to undo at ${at}`;
    }
    if (history.undo() || history.isDirty) return "more to undo than was done";
    for (let at = 1; at < seen.length; at += 1) {
      if (!history.redo() || model.canonical(history.present) !== texts[at]) return `redo at ${at}`;
    }
    return history.redo() ? "more to redo than was done" : seen.length;
    """
    for seed in range(8):
        assert run(page, script, seed) > 40


def test_typing_in_one_field_is_one_step(page: Page) -> None:
    script = """
    const history = new model.EditHistory(model.draftOf({ name: "x", rate_pps: 1 }));
    const type = (rate) => history.push({ ...history.present, rate_pps: rate }, "rate", "rate_pps");
    for (const rate of [12, 123, 1234]) type(rate);
    history.breakFold();
    type(5);
    const seen = [];
    while (history.undo()) seen.push(history.present.rate_pps);
    return seen;
    """
    assert run(page, script) == [1234, 1]


def test_a_new_edit_forgets_what_was_undone(page: Page) -> None:
    script = """
    const history = new model.EditHistory(model.draftOf({ name: "x" }));
    history.push(model.addNf(history.present, "vpn"), "one");
    history.undo();
    history.push(model.addNf(history.present, "ids"), "two");
    return [history.canRedo, history.present.nfs.map((nf) => nf.name), history.push(history.present, "nothing")];
    """
    assert run(page, script) == [False, ["ids"], False]


def test_a_new_draft_has_the_defaults_of_the_api(page: Page) -> None:
    body = run(page, "return model.bodyOf(model.draftOf())")
    assert {name: body[name] for name in CHAIN_DEFAULTS} == CHAIN_DEFAULTS


def test_draft_survives_the_way_to_the_api_and_back(page: Page) -> None:
    chain = {
        "name": "north", "title": "North", "match": {"src": "10.0.0.0/8", "dst_port": [80, 443]}, "rate_pps": 10.5,
        "packet_bytes": 700, "slo_p99_ms": 2.5, "replan": "off", "priority": 3, "is_one_way": True, "instances": 2,
        "skips": ["edge"], "keeps_awake": True, "fails_over": False, "attachment": "box", "copy_of": "south",
        "nfs": [{"name": "fw", "type": "firewall", "params": {"rules": [{"a": None}]}, "pinned_server": "s1",
                 "is_state_advisory": True, "is_mptcp_aware": True,
                 "service": {"mean_us": 3, "scv": 0, "is_waiting": True}}],
    }  # fmt: skip
    body = run(page, "return model.bodyOf(model.draftOf(arg))", chain)
    assert body == chain


@pytest.mark.parametrize(
    ("text", "number"),
    [
        ("1000", 1000), ("1 000", 1000), ("1,000,000", 1_000_000), ("1,000.5", 1000.5), ("2.5", 2.5), ("2,5", 2.5),
        ("0,125", 0.125), ("1e6", 1e6), ("1'000", 1000), ("-3", -3), ("1,000", None), ("", None), ("1,00,0", None),
        ("fast", None), ("0x10", None), ("1 2", None),
    ],
)  # fmt: skip
def test_numbers_are_read_as_people_write_them_or_refused(
    page: Page, text: str, number: float | None
) -> None:
    assert (
        run(page, "const value = model.numberOf(arg); return Number.isNaN(value) ? null : value", text)
        == number
    )


@pytest.mark.parametrize(
    ("text", "ports"),
    [
        ("", []), ("80, 443", [80, 443]), ("1 65535", [1, 65535]), ("0", None), ("65536", None), ("8o", None),
        ("1.5", None), ("20 - 22; 80", [20, 21, 22, 80]), ("23-20", None), ("20:23", None), ("1-17", None),
    ],
)  # fmt: skip
def test_ports(page: Page, text: str, ports: list[int] | None) -> None:
    assert run(page, "return model.portsOf(arg)", text) == ports


def test_typed_json_and_chosen_files(page: Page) -> None:
    def outcome(call: str, argument: Any) -> Any:
        module = 'const input = await import("/static/js/text_input.js");'
        return run(
            page, f"{module} try {{ return await input.{call} }} catch (e) {{ return e.message }}", argument
        )

    assert outcome("parseJson(arg)", '{"a": {"a": "{\\"a\\":"}, "b": "a"}') == {"a": {"a": '{"a":'}, "b": "a"}
    assert outcome("parseJson(arg)", '{"a": {},\n"a": 2}') == '"a" is given twice, in lines 1 and 2'
    read = 'fileText(new File([new Uint8Array(arg)], "f.yml"), 100)'
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        assert outcome(read, list("title: Köln".encode(encoding))) == "title: Köln"
    assert "not a text file" in outcome(read, list("ö".encode() + b"\xf6"))
    assert "at most 100 bytes" in outcome(read, [65] * 101)


def test_problems_name_their_field(page: Page) -> None:
    script = """
    let draft = model.addNf(model.addNf(model.draftOf({ name: "Bad Name", rate_pps: 0 }), "vpn"), "vpn");
    draft = model.changeNf(draft, 1, { name: "vpn", service: { mean_us: 0, scv: -1, is_waiting: false } });
    return model.problemsOf(draft).map((problem) => problem.field);
    """
    fields = run(page, script)
    assert fields == [
        "name", "rate_pps", "nfs[0].name", "nfs[1].name", "nfs[1].service.mean_us", "nfs[1].service.scv",
    ]  # fmt: skip


def draft(*names: str, rate: float = 10, **changes: Any) -> dict[str, Any]:
    nfs = [{"name": name, "type": name, "params": changes.get(name, {})} for name in names]
    return {"name": "x", "title": changes.get("title", "X"), "rate_pps": rate, "nfs": nfs}


MERGE = """
const [base, mine, theirs] = arg.slice(0, 3).map(model.draftOf);
const rows = merge.mergeRows(base, mine, theirs);
const first = rows.map((row) => [row.field, row.choice]);
for (const row of rows) row.choice ??= arg[3];
const merged = merge.mergedOf(rows, mine, theirs);
const of = (key) => merged.nfs.map((nf) => nf[key]);
return { first, rate: merged.rate_pps, title: merged.title, names: of("name"), params: of("params") };
"""


def test_merge_keeps_both_when_they_touch_different_things(page: Page) -> None:
    base, mine = draft("a", "b"), draft("a", "b", rate=20)
    theirs = draft("a", "c", "b", title="New", b={"k": 1})
    out = run(page, MERGE, [base, mine, theirs, "mine"])
    assert all(choice is not None for _, choice in out["first"])
    assert out["rate"] == 20
    assert out["title"] == "New"
    assert out["names"] == ["a", "c", "b"]
    assert out["params"] == [{}, {}, {"k": 1}]


@pytest.mark.parametrize(("choice", "rate", "params"), [("mine", 20, {"k": 1}), ("theirs", 30, {"k": 2})])
def test_merge_asks_where_both_changed_the_same(
    page: Page, choice: str, rate: float, params: dict[str, int]
) -> None:
    out = run(
        page,
        MERGE,
        [draft("a"), draft("a", rate=20, a={"k": 1}), draft("a", rate=30, a={"k": 2}), choice],
    )
    assert out["first"] == [["rate_pps", None], ["nf:a.params.k", None]]
    assert out["rate"] == rate
    assert out["params"] == [params]


@pytest.mark.parametrize(("choice", "names"), [("mine", ["b", "a", "c"]), ("theirs", ["c", "b", "a"])])
def test_merge_of_two_orders(page: Page, choice: str, names: list[str]) -> None:
    out = run(page, MERGE, [draft("a", "b", "c"), draft("b", "a", "c"), draft("c", "b", "a"), choice])
    assert out["first"] == [["order", None]]
    assert out["names"] == names


def test_merge_of_an_nf_removed_here_and_changed_there(page: Page) -> None:
    out = run(page, MERGE, [draft("a", "b"), draft("a"), draft("a", "b", b={"k": 1}), "mine"])
    assert out["first"] == [["nf:b", None]]
    assert out["names"] == ["a"]


def test_merge_takes_out_what_only_one_of_us_touched(page: Page) -> None:
    out = run(page, MERGE, [draft("a", "b"), draft("a"), draft("a", "b", rate=7), "theirs"])
    assert out["first"] == [["rate_pps", "theirs"], ["nf:b", "mine"]]
    assert out["names"] == ["a"]


@pytest.mark.parametrize(
    ("mine", "theirs", "merged"),
    [
        ("abm", "abt", "abtm"),
        ("mab", "Ab", "mAb"),
        ("amb", "Ab", "Amb"),
        ("b", "abt", "bt"),
        ("aB", "Ab", "AB"),
        ("abx", "xab", "xab"),
        ("Ab", "Xb", None),
        ("Ab", "b", None),
        ("ba", "abt", None),
    ],
)
def test_a_list_is_merged_row_by_row(page: Page, mine: str, theirs: str, merged: str | None) -> None:
    drafts = [draft("a", a={"rules": list(rows)}) for rows in ("ab", mine, theirs)]
    out = run(page, MERGE, [*drafts, "mine"])
    assert out["first"] == [["nf:a.params.rules", merged and "both"]]
    assert out["params"] == [{"rules": list(merged or mine)}]


def test_no_saved_rule_vanishes_when_two_users_edit_undo_and_save(page: Page) -> None:
    """Each only adds rules, and can undo that. So nobody may remove a saved rule of the other."""
    script = """
    let seed = arg;
    const random = (limit) => { seed = (seed * 48271) % 2147483647; return seed % limit; };
    const rulesOf = (draft) => draft.nfs[0].params.rules;
    let stored = model.draftOf({ name: "x", nfs: [{ name: "a", type: "a", params: { rules: [] } }] });
    const users = ["ann", "bob"].map((name) => ({ name, history: new model.EditHistory(stored) }));
    let mergeCount = 0;
    for (let step = 0; step < 300; step += 1) {
      const { name, history } = users[random(2)];
      const action = random(6);
      if (action < 2) {
        const rules = [...rulesOf(history.present)];
        rules.splice(random(rules.length + 1), 0, `${name} ${step}`);
        history.push(model.changeNf(history.present, 0, { params: { rules } }), "edit");
      } else if (action === 2) history.undo();
      else if (action === 3) history.redo();
      else if (history.isDirty) {
        if (!model.isSame(history.saved, stored)) {
          const rows = merge.mergeRows(history.saved, history.present, stored);
          if (!merge.isDecided(rows)) return `a conflict at step ${step}`;
          history.rebase(stored, merge.mergedOf(rows, history.present, stored));
          mergeCount += 1;
        }
        const lost = rulesOf(stored).find((rule) => !rule.startsWith(name) && !rulesOf(history.present).includes(rule));
        if (lost) return `${name} removed ${lost} at step ${step}`;
        stored = history.present;
        history.markSaved(stored);
      }
    }
    return mergeCount > 10;
    """
    assert {run(page, script, seed) for seed in range(1, 21)} == {True}


def test_nothing_to_merge(page: Page) -> None:
    out = run(page, MERGE, [draft("a"), draft("b", rate=3), draft("b", rate=3), "mine"])
    assert out["first"] == []
    assert out["names"] == ["b"]


@pytest.mark.parametrize("slug", SCHEMAS)
def test_warning_about_functions_that_need_settings(page: Page, slug: str) -> None:
    type_ = {"implementation": slug, "form_schema": SCHEMAS[slug]}
    words = run(page, "return params.warningOf({ params: {} }, arg)", type_)
    try:
        settings_check("nf", slug, {})
    except InvalidInputError:
        assert words == "needs parameters"
    else:
        assert words == ("drops all traffic: no allow rule" if slug == "firewall" else "")


@pytest.mark.parametrize(
    "rule",
    [
        {},
        {"proto": "tcp", "dst_port": [80, "8000-8100"]},
        {"proto": "any", "dst_port": [23]},
        {"proto": "gre"},
        {"proto": "icmpv6"},
        {"proto": 89},
    ],
)
def test_the_services_of_a_plain_rule_mean_that_rule(page: Page, rule: dict[str, Any]) -> None:
    services = run(page, "return notations.servicesOf(arg) ?? ''", rule)
    assert resolved_params("firewall", {"rules": [{"services": services}]}, {}) == {"rules": [rule]}


@pytest.mark.parametrize(
    ("rate", "text"), [(10_000_000, "10 Mbit/s"), (1_500_000, "1.5 Mbit/s"), (1_234_567, "1234567 bit/s")]
)
def test_a_rate_is_shown_exactly(page: Page, rate: int, text: str) -> None:
    assert run(page, "return notations.rateText(arg)", rate) == text
