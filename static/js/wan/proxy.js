// The TCP proxy of a site pair: how much it carries, and its switch.

import { find, setText } from "../dom.js";
import { call } from "../rest.js";

/** Describe the proxy's state; proxy as in apps/wan/events.py. */
export function proxyWords({ is_on: isOn, connection_count: count }) {
  if (!isOn) return "Disabled: each plain TCP connection between the sites uses one link at a time. Internet access through the headquarters always uses the proxy.";
  if (count === null) return "Enabled, but the gateways do not report it as running, so new connections use one link at a time. Check each gateway's page for missing prerequisites.";
  return `Enabled: plain TCP uses all links. ${count} active connection${count === 1 ? "" : "s"}.`;
}

/** Show the proxy's state; its switch is there for administrators only. */
export function showProxy(proxy) {
  setText(find("#proxy-words"), proxyWords(proxy));
  const button = find("#proxy-switch");
  if (!button) return;
  setText(button, proxy.is_on ? "Disable TCP proxy" : "Enable TCP proxy");
  setText(find("#proxy-price"), proxy.is_on ? "Disabling it does not interrupt active connections." : "");
  button.hidden = false;
}

/** Make the switch work; pairId as in REST. Failures go to fail(error). */
export function openProxySwitch(pairId, isOn, fail) {
  const button = find("#proxy-switch");
  button?.addEventListener("click", async () => {
    button.disabled = true;
    try {
      await call("PATCH", `/api/v1/wan/site-pairs/${pairId}/`, { has_tcp_proxy: !isOn() }, { headers: { "If-Match": "*" } });
    } catch (error) {
      fail(error);
    } finally {
      button.disabled = false;
      button.focus();
    }
  });
}
