/** Reads checksum lists as GNU and BSD tools, OpenSSL and PowerShell's `Get-FileHash` write them. */

import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { type ListKind, parseList } from './list.ts';

export interface ListedFile {
  readonly name: string;
  /** SHA-256, SHA-384 or SHA-512, in lower-case hex. */
  readonly digest: string;
}

const HEX = '(?<digest>(?:[0-9a-fA-F]{32}){2,4})';
const LINES = [
  // `sha256sum` and `shasum`, `sha256 -r`, and the table of `Get-FileHash`.
  new RegExp(String.raw`^\\?(?:SHA\d+ +)?${HEX}[ \t]+\*?(?<name>.+)$`, 's'),
  // `sha256`, `sha256sum --tag` and `openssl dgst`.
  new RegExp(String.raw`^\\?SHA(?:2-)?(?:256|384|512) ?\((?<name>.+)\) ?= ${HEX}$`, 's'),
];
/** Blank lines, comments, and the headings of `Format-Table` and `Format-List`. */
const IGNORED = /^(?:#.*|[- ]*|(?:Algorithm +)?Hash +Path|Algorithm +: \w+)$/;
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r' };
/** `Export-Csv` and `ConvertTo-Json`. */
const EXPORT: ListKind = { isColumn: (key) => key === 'hash' };

/** Expects the output of `decodeText`. @throws CliError with exit code 2 */
export function parseChecksumList(text: string, file: string): ListedFile[] {
  const lines = /^\s*(?:[[{"]|#TYPE|\w+[,;])/.test(text)
    ? parseList(text, file, EXPORT).map(({ value, label = '' }) => `${value}  ${label}`)
    : // `Format-List` puts each property on a line, and indents the rest of a long value.
      text
        .replaceAll(
          /^Hash +: (\w+(?:\n +\w+)*)\nPath +: (.+(?:\n +.+)*)/gm,
          (_all, digest: string, path: string) => `\n${`${digest}  ${path}`.replaceAll(/\n +/g, '')}`,
        )
        .split('\n');
  return lines.flatMap((whole, i) => {
    const line = whole.trim();
    if (IGNORED.test(line)) return [];
    const { digest, name } = LINES.map((form) => form.exec(line)?.groups).find(Boolean) ?? {};
    if (digest === undefined || name === undefined || (/^SHA\d+ +\w/.test(line) && /(?:…|\.{3})$/.test(name)))
      throw new CliError(
        EXIT.usage,
        `${file}:${i + 1} is not a whole SHA-256, SHA-384 or SHA-512 digest and file name`,
        { advice: 'write the list with `sha256sum FILE...`, or `Get-FileHash FILE... | Export-Csv LIST`' },
      );
    // GNU tools start the line with a backslash if they have escaped the name.
    const plain = line.startsWith('\\')
      ? name.replaceAll(/\\(.)/g, (_all, c: string) => ESCAPES[c] ?? c)
      : name;
    return [{ name: plain, digest: digest.toLowerCase() }];
  });
}
