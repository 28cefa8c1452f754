/** Markdown formatting for the generated pages. */

/** Escapes placeholders such as <name> outside code, which Markdown would hide as HTML. Keeps a row's anchor. */
function escapeTags(text: string): string {
  return text.replaceAll(/`[^`]*`|<a id="|<(?=[a-z])/gi, (match) => (match === '<' ? '\\<' : match));
}

export function table(head: string[], rows: (readonly string[])[]): string {
  const escaped = (text: string) => escapeTags(text).replaceAll('|', '\\|').replaceAll('\n', ' ');
  return [head, head.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map(escaped).join(' | ')} |\n`)
    .join('');
}

export const code = (text: string) => `\`${text}\``;
