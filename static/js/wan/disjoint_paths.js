// The panel of disjoint paths on a site pair's Settings tab.

import { find, setText } from "../dom.js";

/** Show whether subflows are separated, and how many; only administrators have the switch. */
export function showDisjointPaths(isOn, links) {
  const subflows = links.flatMap((link) => link.subflows);
  const count = subflows.filter((flow) => flow.isSeparated).length;
  const activity = subflows.length ? `${count} of ${subflows.length} recent subflows moved to a free link.` : "No recent subflows.";
  setText(find("#disjoint-state"), isOn ? `Enabled: the subflows of an MPTCP connection use different links. ${activity}` : "Disabled: MPTCP subflows from one address share a link.");
  const button = find("#disjoint-switch");
  if (!button) return;
  setText(button, `${isOn ? "Disable" : "Enable"} disjoint paths`);
  button.hidden = false;
}
