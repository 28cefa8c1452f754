/** Declares what the commands of all reports share: their options, their formats, and the exit code for gaps. */

import { extname } from 'node:path';
import { type Gap, messagesOf } from '../../audit/history/verdict.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Document } from '../../evidence/document/document.ts';
import { renderHtml } from '../../evidence/document/html.ts';
import { renderMarkdown } from '../../evidence/document/markdown.ts';
import { renderTerminal } from '../document/terminal.ts';
import type { Input } from '../runner/runner.ts';
import type { FlagsOf } from '../shared/options.ts';
import { firstLines } from '../shared/screen.ts';

type Format = 'markdown' | 'html' | 'json' | 'text';

const BY_EXTENSION: Readonly<Record<string, Format>> = { '.html': 'html', '.htm': 'html', '.json': 'json' };

const ROLE_HINT =
  'complete reports need a role in the policy without a `scope`, with `allow: { methods: [Audit.*, Admin.GetKey, Admin.ListKeyVersions, Admin.ListRotations, Admin.ListTokens] }`; these Admin methods only read';

export const REPORT_OPTIONS = {
  '--format <name>': {
    help: 'report format; default: plain text on a terminal, else from the extension of --out, or markdown',
    choices: ['markdown', 'html', 'json'],
  },
  '--out <file>': 'write the report to this file instead of standard output',
} as const;

type ReportInput = Input<unknown, FlagsOf<typeof REPORT_OPTIONS> & { readonly details?: boolean }>;

interface Report {
  readonly data: { readonly gaps: readonly Gap[]; readonly gapAdvice?: readonly string[] };
  readonly document: Document;
}

/** Completes the declaration of a command whose `run` returns a `Report`. A new file is private, because it quotes the audit log. */
export const REPORT_VIEWS = {
  format: formatOf,
  text: ({ document }: Report): string => renderTerminal(document),
  json: ({ data }: Report): unknown => ({ ...data, gaps: messagesOf(data.gaps) }),
  formats: {
    markdown: ({ document }: Report): Uint8Array => Buffer.from(renderMarkdown(document)),
    html: ({ document }: Report): Uint8Array => Buffer.from(renderHtml(document)),
  },
  printsToOut: true,
  isPrivate: true,
} as const;

export function requireOneFormat({ flags: { json, format = 'json' } }: ReportInput): void {
  if (json === true && format !== 'json') {
    throw new CliError(EXIT.usage, `--json conflicts with --format ${format}: give only one of them`);
  }
}

export function formatOf({ context, flags: { json, format, out = '-' } }: ReportInput): Format {
  if (json === true) return 'json';
  if (format !== undefined) return format;
  if (out === '-' && context.stdout.isTTY === true) return 'text';
  return formatOfFile(out);
}

export function formatOfFile(file: string): Format {
  return BY_EXTENSION[extname(file).toLowerCase()] ?? 'markdown';
}

/** True if a command with a `brief` view prints that view. */
export function isBrief(input: ReportInput): boolean {
  return formatOf(input) === 'text' && input.flags.details !== true;
}

/** Returns the ways out of a report's gaps. */
export function adviceFor({ gaps, gapAdvice = [] }: Report['data']): string[] {
  return [...(gaps.some(({ isDenied }) => isDenied) ? [ROLE_HINT] : []), ...new Set(gapAdvice)];
}

/**
 * @param isShort keeps the error from pushing a summary, which starts with the gaps, off the screen
 * @throws CliError with exit code 5 if there are gaps
 */
export function requireComplete(gaps: readonly string[], advice: readonly string[], isShort: boolean): void {
  if (gaps.length === 0) return;
  const lines = isShort ? firstLines(advice) : advice;
  throw new CliError(EXIT.incomplete, incompleteText(gaps, isShort), { advice: lines });
}

export function incompleteText(gaps: readonly string[], isShort: boolean): string {
  return isShort ? 'the report is incomplete' : `the report is incomplete: ${gaps.join('; ')}`;
}

/** The verdict of a report that has a `brief` view. */
export function reportVerdict({ data }: Report, input: ReportInput): void {
  requireComplete(messagesOf(data.gaps), adviceFor(data), isBrief(input));
}
