// A Copy button below each command.

for (const command of document.querySelectorAll("#join-line, [data-enrolment], [data-copy]")) {
  const button = Object.assign(document.createElement("button"), { type: "button", className: "button button-small copy", textContent: "Copy" });
  button.addEventListener("click", async () => {
    getSelection()?.selectAllChildren(command);
    // The Clipboard API needs HTTPS, which a portal may lack.
    const isCopied = await navigator.clipboard?.writeText(command.textContent ?? "").then(() => true, () => false);
    button.textContent = isCopied || document.execCommand("copy") ? "Copied" : "Press Ctrl+C";
  });
  command.after(button);
}
