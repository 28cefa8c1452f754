/** Forwards a child's output to the operational log, sanitised and rate-limited. */

import type { Readable } from 'node:stream';

const MAX_LINE_BYTES = 2048;
const MAX_LINES_PER_WINDOW = 200;
const WINDOW_MS = 10_000;

/**
 * The child may be compromised, so lines are truncated, escaped and limited to 200 in 10 seconds. Only the first line that
 * matches `logOnce` is forwarded, and the others do not count towards the limit.
 */
export function forwardLines(
  stream: Readable,
  line: (text: string) => void,
  now: () => number,
  logOnce?: RegExp,
): void {
  let rest: Buffer = EMPTY;
  let skipping = false;
  let windowStart = now();
  let inWindow = 0;
  let dropped = 0;
  let hasMatched = false;

  const emit = (bytes: Buffer) => {
    if (logOnce?.test(bytes.toString('utf8'))) {
      if (!hasMatched) line(`${printable(bytes.toString('utf8'))} (similar lines are left out)`);
      hasMatched = true;
      return;
    }
    const at = now();
    if (at - windowStart >= WINDOW_MS) {
      if (dropped > 0) line(`(${dropped} lines left out)`);
      windowStart = at;
      inWindow = 0;
      dropped = 0;
    }
    inWindow += 1;
    if (inWindow > MAX_LINES_PER_WINDOW) dropped += 1;
    else if (bytes.length > 0) line(printable(bytes.toString('utf8')));
  };

  stream.on('data', (chunk: Buffer) => {
    let data = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    for (let end = data.indexOf(10); end >= 0; end = data.indexOf(10)) {
      if (!skipping) emit(data.subarray(0, Math.min(end, MAX_LINE_BYTES)));
      skipping = false;
      data = data.subarray(end + 1);
    }
    if (skipping) data = EMPTY;
    else if (data.length > MAX_LINE_BYTES) {
      emit(data.subarray(0, MAX_LINE_BYTES));
      skipping = true;
      data = EMPTY;
    }
    rest = data.length === 0 ? EMPTY : Buffer.from(data);
  });
  stream.on('close', () => {
    if (rest.length > 0) emit(rest);
    if (dropped > 0) line(`(${dropped} lines left out)`);
  });
  // A dead child's pipe may end in an error. The exit itself is reported separately.
  stream.on('error', (error) => line(`(output ended: ${error.message})`));
}

function printable(text: string): string {
  return text.replace(/[\p{C}\p{Default_Ignorable_Code_Point}\p{Zl}\p{Zp}]/gu, (character) => {
    const code = character.codePointAt(0)!.toString(16);
    return code.length > 2 ? `\\u{${code}}` : `\\x${code.padStart(2, '0')}`;
  });
}

const EMPTY: Buffer = Buffer.alloc(0);
