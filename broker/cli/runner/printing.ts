/** Prints a command's result in the chosen format, together with what it leaves out. */

import { type Omission, omissionLines } from '../../evidence/shared/omissions.ts';
import { writeOutput } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';
import { json, printable, printableLines, write } from '../shared/output.ts';
import { withOutputTo } from '../shared/terminal-size.ts';

type Piece = string | Uint8Array;
/** Strings are escaped for terminals, and bytes are exact. An iterable is written piece by piece. */
export type Output = Piece | Iterable<Piece> | AsyncIterable<Piece>;

type View<Result, Input, Shown> = (result: Result, input: Input) => Shown | Promise<Shown>;

export interface Views<Result, Input> {
  /** The result for people. */
  readonly text?: View<Result, Input, Output>;
  /** Replaces `text` on a terminal, with about one screen. It gives the command `--details`. */
  readonly brief?: View<Result, Input, Output>;
  /** The value that `--json` prints. By default, the result itself. Undefined prints nothing. */
  readonly json?: View<Result, Input, unknown>;
  /** The values of `--format` that are for programs; `text` prints any other. A stream gives its `--json` here too. */
  readonly formats?: Readonly<Record<string, View<Result, Input, Output>>>;
  /** Selects the format, if more than `--json` and `--format` does. */
  readonly format?: (input: Input) => string;
  /** The command's product, such as a signature. It goes to `--out`, or to standard output unless `--json` is given. */
  readonly data?: View<Result, Input, Output | undefined>;
  /** Prints the result before `data`, so that it appears even if `--out` cannot be written. */
  readonly writesDataLast?: true;
  /** Sends the formatted result itself to `--out`, as a report does. */
  readonly printsToOut?: true;
  /** True if the command has written a file's content to standard output, which the result must not follow. */
  readonly printsToStderr?: (input: Input) => boolean;
  /** Makes the file of `--out` readable only by its owner. */
  readonly isPrivate?: true;
  /** Totals and hints, which follow the output on standard error. `--json` has none. */
  readonly footer?: (result: Result, input: Input, isBrief: boolean) => string | Promise<string>;
  /** Called after any streamed output has ended. A count of 0 is no omission. */
  readonly omissions?: (result: Result, input: Input) => readonly Omission[];
}

interface OutputFlags {
  readonly json?: boolean;
  readonly format?: string;
  readonly out?: string;
  readonly details?: boolean;
}

interface Printing<Result, Input> {
  readonly views: Views<Result, Input>;
  readonly input: Input;
  readonly context: CliContext;
  readonly flags: OutputFlags;
  /** False if `--format` has its default. */
  readonly isFormatGiven: boolean;
  readonly omissions: () => readonly Omission[];
}

export async function printResult<Result, Input>(
  result: Result,
  printing: Printing<Result, Input>,
): Promise<void> {
  const { views, input, context, flags } = printing;
  const format = flags.json === true ? 'json' : (views.format?.(input) ?? flags.format ?? 'text');
  const mode = views.isPrivate ? 0o600 : 0o644;
  const writeData = async (): Promise<void> => {
    if (flags.out === undefined && format === 'json') return;
    const data = await views.data?.(result, input);
    if (data !== undefined) await writeOutput(context, flags.out, bytesOf(data), mode);
  };
  if (!views.writesDataLast) await writeData();
  const file = views.printsToOut && flags.out !== '-' ? flags.out : undefined;
  const stdout = views.printsToStderr?.(input) ? context.stderr : context.stdout;
  await withOutputTo(file === undefined ? stdout : undefined, () =>
    writeOutput({ ...context, stdout }, file, formatted(result, format, file, printing), mode),
  );
  const footer = format === 'json' ? undefined : await views.footer?.(result, input, isBrief(file, printing));
  if (footer) await write(context.stderr, footer);
  if (views.writesDataLast) await writeData();
  if (file !== undefined && flags.json !== true) await write(context.stderr, `wrote ${printable(file)}\n`);
}

async function* formatted<Result, Input>(
  result: Result,
  format: string,
  file: string | undefined,
  printing: Printing<Result, Input>,
): AsyncIterable<Uint8Array> {
  const { views, input, context, flags, omissions } = printing;
  const isDocument = format === 'json' && views.formats?.[format] === undefined;
  if (isDocument) return yield* bytesOf(await jsonText(result, printing));
  const forPeople = (isBrief(file, printing) ? views.brief : undefined) ?? views.text;
  const view = views.formats?.[format] ?? forPeople;
  yield* bytesOf((await view?.(result, input)) ?? '');
  const lines = omissionLines(omissions());
  const isText = views.formats?.[format] === undefined && views.data === undefined;
  // With an option such as `--cbom -`, standard output may hold a file that the command wrote itself.
  const mayHoldFile = Object.values(flags).includes('-');
  if (isText && !mayHoldFile) yield* bytesOf(lines);
  else if (lines !== '') await write(context.stderr, lines);
}

function isBrief<Result, Input>(file: string | undefined, printing: Printing<Result, Input>): boolean {
  const { context, flags, isFormatGiven } = printing;
  return context.stdout.isTTY === true && file === undefined && flags.details !== true && !isFormatGiven;
}

async function jsonText<Result, Input>(result: Result, printing: Printing<Result, Input>): Promise<string> {
  const { views, input, context } = printing;
  const value = views.json === undefined ? result : await views.json(result, input);
  const text = value === undefined ? '' : json(value);
  const omissions = printing.omissions();
  if (omissions.length === 0) return text;
  // Parsed again, because a protobuf message has its own `toJSON`.
  const object = text.startsWith('{') ? JSON.parse(text) : undefined;
  // `inventory` has a key of this name with another meaning.
  if (object !== undefined && !('omissions' in object)) return json({ ...object, omissions });
  context.onOmissions?.(omissions);
  return text;
}

async function* bytesOf(output: Output): AsyncIterable<Uint8Array> {
  const pieces = typeof output === 'string' || output instanceof Uint8Array ? [output] : output;
  for await (const piece of pieces) {
    if (piece.length > 0) yield typeof piece === 'string' ? Buffer.from(printableLines(piece)) : piece;
  }
}
