/** Reads `lastmile` command lines out of the manual and out of printed advice. */

/** Returns the commands that stand on their own line or in backticks, without the program's name. */
export function commandsIn(text: string): string[] {
  const found = text.matchAll(/(?<=^ *lastmile ).+|(?<=`lastmile )[^`]+/gm);
  return [...new Set([...found].map(([line]) => line))];
}

/** Splits a command as a shell does, and fills in the reason that advice leaves open. */
export function wordsOf(command: string): string[] {
  const words = command.match(/(?:'[^']*'|[^\s'])+/g) ?? [];
  return words.map((word) => word.replaceAll("'", '').replace('…', 'reviewed'));
}
