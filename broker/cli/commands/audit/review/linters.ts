/** Finds zlint and pkilint on the PATH and runs them on certificates. */

import { execFile } from 'node:child_process';
import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { delimiter, isAbsolute, join, resolve } from 'node:path';
import { z } from 'zod';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { readTextFile } from '../../../input/files.ts';
import type { CliContext } from '../../../shared/context.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { printable } from '../../../shared/output.ts';

export const LINTER_OPTIONS = {
  '--zlint-sources <list>': {
    help: "value for zlint's -includeSources; add CABF_BR for a public CA",
    default: 'RFC5280,RFC5480,RFC5891',
  },
  '--zlint-config <file>': "configuration file for zlint's -config",
} as const;

export interface Linter {
  /** Recorded in the audit entry. `sha256` identifies the executable, since a source build reports `dev-unknown`. */
  readonly about: {
    readonly name: string;
    readonly version: string;
    readonly sha256: string;
    readonly arguments: readonly string[];
    readonly configuration?: string;
  };
  /** Returns errors and warnings as `severity name`. @throws CliError if the linter gives no usable result */
  lint(der: Uint8Array): Promise<string[]>;
}

const MAX_CONFIGURATION_BYTES = 7168;
const TIMEOUT_MS = 60_000;
const PKILINT_VERSION = "from importlib.metadata import version; print(version('pkilint'))";

const ZLINT = z
  .record(z.string(), z.object({ result: z.string() }))
  .refine((results) => Object.keys(results).length > 0)
  .transform((results) =>
    Object.entries(results).flatMap(([name, { result }]) =>
      ['pass', 'NA', 'NE', 'info'].includes(result) ? [] : `${result} ${name}`,
    ),
  );
const PKILINT = z
  .object({
    results: z.array(
      z.object({ finding_descriptions: z.array(z.object({ severity: z.string(), code: z.string() })) }),
    ),
  })
  .transform(({ results }) =>
    results
      .flatMap((one) => one.finding_descriptions)
      .map(({ severity, code }) => `${severity.toLowerCase()} ${code}`),
  );

export async function installedLinters(
  context: CliContext,
  { zlintSources, zlintConfig }: FlagsOf<typeof LINTER_OPTIONS>,
): Promise<Linter[]> {
  // Skip relative PATH entries: the working directory may be an untrusted certificate store.
  const folders = (context.env['PATH'] ?? '').split(delimiter).filter(isAbsolute);
  const find = (name: string) => folders.map((folder) => join(folder, name)).find((path) => existsSync(path));
  const linters: Linter[] = [];
  const zlint = find('zlint');
  if (zlint !== undefined) {
    const { stdout: version } = await run(zlint, ['-version']);
    const args = ['-format', 'der', '-includeSources', zlintSources];
    const file = zlintConfig === undefined ? undefined : resolve(context.cwd, zlintConfig);
    const configured = file && {
      arguments: [...args, '-config', file],
      configuration: await readTextFile(context, file, MAX_CONFIGURATION_BYTES),
    };
    linters.push(await linter(zlint, { name: 'zlint', version, arguments: args, ...configured }, ZLINT));
  } else if (zlintConfig !== undefined)
    throw new CliError(EXIT.usage, '--zlint-config is given, but zlint is not on the PATH');
  const pkilint = find('lint_pkix_cert');
  if (pkilint !== undefined) {
    // pkilint has no version option, so query its Python interpreter.
    const [, python] = /^#!(\S*python\S*)/.exec(await readFile(pkilint, 'latin1')) ?? [];
    const version = python === undefined ? '' : (await run(python, ['-c', PKILINT_VERSION])).stdout;
    const args = ['lint', '-s', 'WARNING', '-f', 'JSON', '-'];
    linters.push(await linter(pkilint, { name: 'pkilint', version, arguments: args }, PKILINT));
  }
  return linters;
}

async function linter(
  program: string,
  about: Omit<Linter['about'], 'sha256'>,
  findings: z.ZodType<string[]>,
): Promise<Linter> {
  return {
    about: {
      ...about,
      version: about.version.trim().slice(0, 128) || 'unknown',
      sha256: hash('sha256', await readFile(program)),
    },
    async lint(der) {
      const { stdout, stderr } = await run(program, about.arguments, der);
      try {
        return findings.parse(JSON.parse(stdout));
      } catch (cause) {
        throw new CliError(
          EXIT.failed,
          `${about.name} produced no usable result: ${printable(stderr.trim().slice(-500))}`,
          { cause },
        );
      }
    },
  };
}

/** Runs a program and accepts any exit code, because pkilint exits with its number of findings. */
function run(
  program: string,
  args: readonly string[],
  input?: Uint8Array,
): Promise<{ stdout: string; stderr: string }> {
  return new Promise((done, failed) => {
    // Run in `/`, because Python imports modules from its working directory.
    const child = execFile(program, args, { cwd: '/', timeout: TIMEOUT_MS }, (cause, stdout, stderr) => {
      if (cause === null || typeof cause.code === 'number') done({ stdout, stderr });
      else
        failed(
          new CliError(EXIT.failed, `${program} did not finish: ${cause.code ?? cause.signal}`, {
            cause,
          }),
        );
    });
    // Ignore write errors. If the linter exits without reading its input, its output decides the result.
    child.stdin?.on('error', () => undefined).end(input);
  });
}
