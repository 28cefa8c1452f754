/** Adds the `--format` and `--out` options of every report, and writes a report in the chosen format. */

import { extname } from 'node:path';
import { type Command, Option } from 'commander';
import { type Gap, messagesOf } from '../../audit/history/verdict.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Document } from '../document/document.ts';
import { renderHtml } from '../document/html.ts';
import { renderMarkdown } from '../document/markdown.ts';
import { writeOutput } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';
import { json, printable, write } from '../shared/output.ts';

const FORMATS = ['markdown', 'html', 'json'] as const;
type Format = (typeof FORMATS)[number];

const BY_EXTENSION: Readonly<Record<string, Format>> = { '.html': 'html', '.htm': 'html', '.json': 'json' };

const ROLE_HINT =
  'complete reports need a role in the policy without a `scope`, with `allow: { methods: [Audit.*, Admin.GetKey, Admin.ListKeyVersions, Admin.ListRotations, Admin.ListTokens] }`; these Admin methods only read';

export interface ReportFlags {
  readonly format?: Format;
  readonly out?: string;
  readonly json?: boolean;
}

/** `withConnection` or `withLogOptions` adds `--json`. */
export function withReportOptions(command: Command): Command {
  return command
    .addOption(
      new Option(
        '--format <name>',
        'report format; default: from the extension of --out, or markdown',
      ).choices(FORMATS),
    )
    .option('--out <file>', 'write the report to this file instead of standard output')
    .hook('preAction', () => {
      const { json, format = 'json' } = command.opts<ReportFlags>();
      if (json === true && format !== 'json')
        throw new CliError(EXIT.usage, `--json conflicts with --format ${format}: give only one of them`);
    });
}

export function formatOf({ json, format, out = '' }: ReportFlags): Format {
  return json === true ? 'json' : (format ?? BY_EXTENSION[extname(out).toLowerCase()] ?? 'markdown');
}

/**
 * Writes `data` as JSON, or else `document`. A new file is private, because a report quotes the audit log.
 * @param advice the ways out of the report's gaps
 * @throws CliError with exit code 5, after writing, if the report has gaps
 */
export async function writeReport(
  context: CliContext,
  flags: ReportFlags,
  data: { readonly gaps: readonly Gap[] },
  document: Document,
  advice: readonly string[] = [],
): Promise<void> {
  const { out = '-' } = flags;
  const format = formatOf(flags);
  const gaps = messagesOf(data.gaps);
  const render = format === 'html' ? renderHtml : renderMarkdown;
  const text = format === 'json' ? json({ ...data, gaps }) : render(document);
  await writeOutput(context, out, [Buffer.from(text)], 0o600);
  if (out !== '-' && flags.json !== true) await write(context.stderr, `wrote ${printable(out)}\n`);
  if (gaps.length === 0) return;
  const isDenied = data.gaps.some((gap) => gap.isDenied);
  const message = `the report is incomplete: ${gaps.join('; ')}`;
  const lines = [...(isDenied ? [ROLE_HINT] : []), ...new Set(advice)];
  throw new CliError(EXIT.incomplete, message, lines.length > 0 ? { advice: lines.join('\n') } : {});
}
