/** Markdown formatting for the generated pages. */

export function table(head: string[], rows: (readonly string[])[]): string {
  const escaped = (text: string) => text.replaceAll('|', '\\|').replaceAll('\n', ' ');
  return [head, head.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map(escaped).join(' | ')} |\n`)
    .join('');
}

export const code = (text: string) => `\`${text}\``;
