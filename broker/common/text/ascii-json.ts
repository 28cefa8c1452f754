/** Escapes JSON text to printable ASCII. */

/** @param json must have no white space other than spaces between its tokens */
export function asciiJson(json: string): string {
  return json.replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}
