/** Texts that a test plants in requests, and a search for them in the encodings that a log might use. */

/** Starts each text that must reach no output. */
export const SECRET = 'Qz7SecretMarkerXk';
/** Starts each text that the manual lists as a part of audit entries. */
export const LISTED = 'Jw3ListedMarkerVp';

/** The place shows in the excerpt of a leak. */
export const secret = (place: string): string => `${SECRET}-${place}`;
export const listed = (place: string): string => `${LISTED}-${place}`;

/** Returns the value as it is, in hex, and in both base64 alphabets at each of the three alignments. */
function spellingsOf(value: Buffer): string[] {
  const base64 = [0, 1, 2].map((offset) => {
    const text = Buffer.concat([Buffer.alloc(offset), value]).toString('base64');
    // The characters at both ends also depend on the neighbouring bytes.
    return text.slice(Math.ceil((offset * 4) / 3), Math.floor(((offset + value.length) * 4) / 3));
  });
  const base64url = base64.map((text) => text.replaceAll('+', '-').replaceAll('/', '_'));
  const hex = value.toString('hex');
  return [...new Set([value.toString('latin1'), hex, hex.toUpperCase(), ...base64, ...base64url])];
}

/** Returns an excerpt for each occurrence. `text` has one character for each byte. */
export function occurrences(text: string, value: Buffer | string): string[] {
  return spellingsOf(Buffer.from(value)).flatMap((spelling) =>
    [...text.matchAll(new RegExp(RegExp.escape(spelling), 'g'))].map(({ index }) =>
      text.slice(Math.max(0, index - 60), index + spelling.length + 30),
    ),
  );
}
