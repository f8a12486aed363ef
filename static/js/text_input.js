// Reads files and JSON in the browser by the rules of the server's readers (nfvportal/common/inputs).

/** The text of a UTF-8 file, or of UTF-16 with a byte order mark. Throws an Error that names the cause for any other file. */
export async function fileText(file, maxBytes) {
  if (file.size > maxBytes) throw new Error(`is too large: must be at most ${maxBytes.toLocaleString("en")} bytes`);
  const bytes = new Uint8Array(await file.arrayBuffer());
  const [first, second] = bytes;
  let encoding = "utf-8";
  if (first === 0xff && second === 0xfe) encoding = "utf-16le";
  if (first === 0xfe && second === 0xff) encoding = "utf-16be";
  const text = new TextDecoder(encoding).decode(bytes);
  if (/[\0\ufffd]/.test(text)) throw new Error("is not a text file in UTF-8; save it as UTF-8");
  return text;
}

/** Like JSON.parse, but throws on a duplicate key instead of dropping its first value. */
export function parseJson(text) {
  const value = JSON.parse(text);
  const objects = [];
  let line = 1;
  for (const [token, string, colon] of text.matchAll(/("(?:[^"\\]|\\.)*")(?=(\s*:)?)|[{}\n]/g)) {
    if (token === "\n") line += 1;
    else if (token === "{") objects.push(new Map());
    else if (token === "}") objects.pop();
    else if (colon) {
      const key = JSON.parse(string);
      const lines = objects.at(-1);
      if (lines.has(key)) throw new SyntaxError(`${string} is given twice, in ${lines.get(key) === line ? "line" : `lines ${lines.get(key)} and`} ${line}`);
      lines.set(key, line);
    }
  }
  return value;
}
