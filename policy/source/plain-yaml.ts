/**
 * Reads the plain part of YAML, in which large files are written, many times as fast as the `yaml` package does.
 *
 * It refuses nothing: at whatever is not listed here, mistakes included, it gives up, and the package reads the file.
 * What it does read must have the very values and places that the package finds, because a policy must be enforced as
 * its reviewers read it: `test/property/policy/plain-yaml.test.ts` holds it to that. In doubt, give up.
 *
 *   - `name: value` and `- value` on lines of their own, with comments and blank lines between them
 *   - `[a, b]` and `{ a: b }`, without comments inside
 *   - texts on one line, bare or in quotes, with no escapes but those of the quote and the backslash
 *   - `|`, `|-`, `>` and `>-` over lines that are all indented alike, none of them blank
 *   - whole numbers without a sign, `true`, `false` and `null`
 */

/** Where a value stands in the text, and its parts; in code units from the start. */
export interface Place {
  readonly at: number | undefined;
  /** Of a value that has a name. */
  readonly name: string | undefined;
  readonly nameAt: number | undefined;
  /** In the order of the text. */
  readonly parts: readonly Place[] | undefined;
}

interface PlacedValue extends Place {
  readonly value: unknown;
}

/** Far below what is refused as too deep, which is for the package to say. */
const MAX_DEPTH = 16;
/** Likewise: YAML allows a name 1,024 characters. */
const MAX_NAME_LENGTH = 256;

const OTHER_BLANKS = /[\t\r\u2028\u2029]/;
const BARE_NAME = /[A-Za-z_][\w./-]*(?=:[ \n])/y;
const BARE_IN_BLOCK = /[\w/][^\n#]*/y;
const BARE_IN_BRACKETS = /[\w/][^\n#,[\]{}]*/y;
// Repetitions of a group are bounded: each takes room on the stack of the matcher.
const QUOTED = /"[^"\\\n]*(?:\\["\\][^"\\\n]*){0,256}"|'[^'\n]*(?:''[^'\n]*){0,256}'/y;
const LINES_HEADER = /[|>]-?\n/y;
const WHOLE_NUMBER = /^(?:0|[1-9]\d{0,14})$/;
/** More than the core schema reads as a number, a truth value or nothing. */
const PERHAPS_NO_TEXT = /^(?:0[ox].*|\d[\d.]*(?:e.*)?|true|false|null)$/i;

class NotPlain extends Error {}

/** @returns undefined where the text is not of the plain part, or is no YAML */
export function readPlainYaml(text: string): PlacedValue | undefined {
  if (OTHER_BLANKS.test(text)) return undefined;
  try {
    return new PlainReader(text).document();
  } catch (error) {
    if (error instanceof NotPlain) return undefined;
    throw error;
  }
}

type Part = { -readonly [field in keyof PlacedValue]: PlacedValue[field] };

function part(at: number, value: unknown, parts?: readonly Place[]): Part {
  return { at, name: undefined, nameAt: undefined, parts, value };
}

function expect(isPlain: boolean): asserts isPlain {
  if (!isPlain) throw new NotPlain();
}

/** `outer` is everywhere the column of the name or dash that a value belongs to, from 0. */
class PlainReader {
  readonly #text: string;
  #at = 0;
  /** The column of the first character of the line that `#nextLine` went to; -1 at the end of the text. */
  #indent = 0;

  constructor(text: string) {
    this.#text = text;
  }

  document(): Part {
    this.#nextLine();
    if (this.#indent === 0 && this.#take('---\n')) this.#nextLine();
    expect(this.#indent === 0);
    const root = this.#sees('{') ? this.#restOfLine(-1, 0) : this.#blockMap(0, 0);
    expect(this.#at === this.#text.length);
    return root;
  }

  #blockMap(column: number, depth: number): Part {
    expect(depth < MAX_DEPTH);
    const parts: Part[] = [];
    const object: Record<string, unknown> = Object.create(null);
    const map = part(this.#at, object, parts);
    do {
      const nameAt = this.#at;
      const name = this.#name();
      expect(name !== undefined && (this.#sees(' ') || this.#sees('\n')));
      parts.push(put(object, name, nameAt, this.#afterName(column, depth + 1)));
    } while (this.#indent === column);
    expect(this.#indent < column);
    return map;
  }

  #afterName(outer: number, depth: number): Part {
    this.#skipSpaces();
    if (!this.#sees('\n') && !this.#sees('#')) return this.#restOfLine(outer, depth);
    this.#endLine();
    // The dashes of a list may stand right below its name.
    if (this.#indent >= outer && this.#sees('- ')) return this.#blockList(this.#indent, depth);
    expect(this.#indent > outer);
    return this.#blockMap(this.#indent, depth);
  }

  #blockList(column: number, depth: number): Part {
    const at = this.#at;
    const parts: Part[] = [];
    while (this.#indent === column && this.#sees('- ')) {
      const dash = this.#at++;
      this.#skipSpaces();
      const start = this.#at;
      const isMap = this.#name() !== undefined;
      this.#at = start;
      parts.push(
        isMap ? this.#blockMap(column + start - dash, depth + 1) : this.#restOfLine(column, depth + 1),
      );
    }
    expect(this.#indent <= column);
    return part(at, parts.map(valueIn), parts);
  }

  /** A value that begins on the line of its name or dash. */
  #restOfLine(outer: number, depth: number): Part {
    if (this.#sees('|') || this.#sees('>')) return this.#lines(outer);
    const value = this.#inline(BARE_IN_BLOCK, outer, depth);
    this.#endLine();
    return value;
  }

  #lines(outer: number): Part {
    const at = this.#at;
    const header = this.#match(LINES_HEADER);
    const lines: string[] = [];
    const column = this.#skipSpaces();
    expect(header !== undefined && column > outer);
    let indent = column;
    while (indent === column) {
      const end = this.#text.indexOf('\n', this.#at);
      expect(end > this.#at);
      lines.push(this.#text.slice(this.#at, end));
      this.#at = end + 1;
      indent = this.#skipSpaces();
    }
    // Whatever is indented after empty lines would belong to the text, even what looks like a comment.
    while (indent === 0 && this.#take('\n')) indent = this.#skipSpaces();
    expect(indent <= outer && !this.#sees('\n'));
    this.#at -= indent;
    this.#nextLine();
    return part(at, lines.join(header.startsWith('|') ? '\n' : ' ') + (header.includes('-') ? '' : '\n'));
  }

  #inline(bare: RegExp, outer: number, depth: number): Part {
    const at = this.#at;
    if (this.#take('[')) {
      const parts = this.#untilBracket(']', outer, depth, () =>
        this.#inline(BARE_IN_BRACKETS, outer, depth + 1),
      );
      return part(at, parts.map(valueIn), parts);
    }
    if (this.#take('{')) {
      const object: Record<string, unknown> = Object.create(null);
      const parts = this.#untilBracket('}', outer, depth, () => {
        const nameAt = this.#at;
        const name = this.#name();
        expect(name !== undefined);
        this.#skipSpaces();
        return put(object, name, nameAt, this.#inline(BARE_IN_BRACKETS, outer, depth + 1));
      });
      return part(at, object, parts);
    }
    return part(at, this.#quoted() ?? this.#bare(bare));
  }

  #untilBracket(bracket: string, outer: number, depth: number, read: () => Part): Part[] {
    expect(depth < MAX_DEPTH);
    const parts: Part[] = [];
    this.#skipInBrackets(outer);
    while (!this.#take(bracket)) {
      parts.push(read());
      this.#skipInBrackets(outer);
      expect(this.#take(',') || this.#sees(bracket));
      this.#skipInBrackets(outer);
    }
    return parts;
  }

  /** With its colon. Undefined: there is none here, and where the reader stands means nothing. */
  #name(): string | undefined {
    const at = this.#at;
    const quoted = this.#quoted();
    const name = quoted ?? this.#match(BARE_NAME);
    if (name === undefined || !this.#take(':')) return undefined;
    expect(this.#at - at <= MAX_NAME_LENGTH && (quoted !== undefined || !PERHAPS_NO_TEXT.test(name)));
    return name;
  }

  #quoted(): string | undefined {
    const written = this.#match(QUOTED);
    if (written === undefined) return undefined;
    const inner = written.slice(1, -1);
    if (written.startsWith("'")) return inner.replaceAll("''", "'");
    return inner.includes('\\') ? inner.replace(/\\(["\\])/g, '$1') : inner;
  }

  #bare(pattern: RegExp): unknown {
    const at = this.#at;
    expect(this.#match(pattern) !== undefined);
    while (this.#text[this.#at - 1] === ' ') this.#at--;
    const written = this.#text.slice(at, this.#at);
    if (WHOLE_NUMBER.test(written)) return Number(written);
    if (written === 'true' || written === 'false') return written === 'true';
    if (written === 'null') return null;
    expect(!PERHAPS_NO_TEXT.test(written) && !written.includes(': ') && !written.endsWith(':'));
    return written;
  }

  /** Nothing but a comment may be left of this line. */
  #endLine(): void {
    this.#skipSpaces();
    if (this.#sees('#') && this.#text[this.#at - 1] === ' ') this.#skipComment();
    expect(this.#take('\n') || this.#at === this.#text.length);
    this.#nextLine();
  }

  /** From the start of a line to the first character that is neither blank nor of a comment. */
  #nextLine(): void {
    do {
      this.#indent = this.#skipSpaces();
      if (this.#sees('#')) this.#skipComment();
    } while (this.#take('\n'));
    if (this.#at === this.#text.length) this.#indent = -1;
  }

  #skipInBrackets(outer: number): void {
    this.#skipSpaces();
    while (this.#take('\n')) expect(this.#skipSpaces() > outer);
  }

  #skipComment(): void {
    const end = this.#text.indexOf('\n', this.#at);
    this.#at = end < 0 ? this.#text.length : end;
  }

  /** @returns how many */
  #skipSpaces(): number {
    const at = this.#at;
    while (this.#text[this.#at] === ' ') this.#at++;
    return this.#at - at;
  }

  #sees(characters: string): boolean {
    return this.#text.startsWith(characters, this.#at);
  }

  #take(characters: string): boolean {
    const isThere = this.#sees(characters);
    if (isThere) this.#at += characters.length;
    return isThere;
  }

  #match(sticky: RegExp): string | undefined {
    const at = this.#at;
    sticky.lastIndex = at;
    if (!sticky.test(this.#text)) return undefined;
    this.#at = sticky.lastIndex;
    return this.#text.slice(at, this.#at);
  }
}

function put(object: Record<string, unknown>, name: string, nameAt: number, member: Part): Part {
  expect(!Object.hasOwn(object, name));
  object[name] = member.value;
  member.name = name;
  member.nameAt = nameAt;
  return member;
}

function valueIn({ value }: Part): unknown {
  return value;
}
