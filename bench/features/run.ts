/** Times the cases of cases.ts. A cost is the CPU time of the script, of its children and of the broker's processes. */

import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempDisposableSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { startInstance } from '../../test/fakes/instance/instance.ts';
import { brokerProcesses, totalCpuMs } from '../linux-processes.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { type Case, SECTIONS, type Section } from './cases.ts';
import { installPrograms } from './programs.ts';

export interface FeatureSettings {
  readonly signal: AbortSignal;
  readonly program: string;
  readonly rounds: number;
  /** Selects the cases by the names of their measures. */
  readonly isWanted: (name: string) => boolean;
}

/** Runs a script at a size, and returns CPU milliseconds. */
type Shell = (script: string, size: number) => Promise<{ readonly script: number; readonly broker: number }>;

interface Costs {
  readonly lastmile: number;
  readonly plain: number;
}

const NODE_MODULES = fileURLToPath(new URL('../../node_modules', import.meta.url));
const TIMED = 'TIMEFORMAT="%3U %3S"; time bash -e -o pipefail -c "$1" >/dev/null';

const slug = (text: string): string => text.toLowerCase().replaceAll(/\W+/g, '_');
const nameOf = (section: Section, each: Case): string =>
  slug(`features ${section.name} ${each.feature} ${each.through}`);

export const FEATURE_NAMES: readonly string[] = SECTIONS.flatMap((section) =>
  section.cases.map((each) => nameOf(section, each)),
);

export async function featureRows(settings: FeatureSettings): Promise<readonly Row[]> {
  const sections = SECTIONS.map((section) => ({
    ...section,
    cases: section.cases.filter((each) => settings.isWanted(nameOf(section, each))),
  })).filter(({ cases }) => cases.length > 0);
  using scratch = mkdtempDisposableSync(join(tmpdir(), 'lastmile-features-'));
  const interfaces = new Set(sections.flatMap(({ cases }) => cases.map(({ through }) => through)));
  const path = await installPrograms(scratch.path, settings.program, interfaces);
  const rows: Row[] = [];
  for (const section of sections) {
    await using stack = new AsyncDisposableStack();
    const instance = await startInstance({ program: settings.program, fixedPorts: true });
    stack.defer(async () => void (await instance.stop()));
    const cwd = join(scratch.path, slug(section.name));
    mkdirSync(cwd);
    symlinkSync(instance.directory, join(cwd, '.lastmile'));
    const shell = shellIn(cwd, path, instance.pid, settings.signal);
    // gpg leaves its agent running.
    stack.defer(
      async () => void (await shell('[ ! -d gpg ] || gpgconf --homedir gpg --kill all; rm -rf ./*', 0)),
    );
    rows.push(...(await sectionRows(section, shell, settings.rounds)));
  }
  return rows;
}

function shellIn(cwd: string, path: string, broker: number, signal: AbortSignal): Shell {
  const brokerMs = (): number => brokerProcesses(broker).reduce((sum, { pid }) => sum + totalCpuMs(pid), 0);
  return async (script, size) => {
    const env = {
      ...process.env,
      PATH: path,
      NODE_PATH: NODE_MODULES,
      LASTMILE_TIMEOUT: '30',
      N: String(size),
    };
    const before = brokerMs();
    const { stderr } = await promisify(execFile)('bash', ['-c', TIMED, 'bash', script], { cwd, env });
    const [user = Number.NaN, system = Number.NaN] = stderr.trim().split(/\s/).slice(-2).map(Number);
    const reported = /^cpu_ms (\S+)$/m.exec(stderr)?.[1];
    signal.throwIfAborted();
    return { script: Number(reported ?? (user + system) * 1000), broker: brokerMs() - before };
  };
}

async function sectionRows(section: Section, shell: Shell, rounds: number): Promise<Row[]> {
  const [first, ...sizes] = section.sizes;
  await shell(section.setUp ?? '', 0);
  await shell(section.prepare ?? '', first);
  const starts = new Map<Case, Costs>();
  for (const each of section.cases.filter(({ isWhole }) => !isWhole)) {
    // The first run of a command fills its caches.
    await costsOf(each, shell, first, 1);
    starts.set(each, await costsOf(each, shell, first, rounds));
  }
  const rows: Row[] = [];
  for (const size of sizes) {
    await shell(section.prepare ?? '', size);
    for (const each of section.cases) {
      const costs = await costsOf(each, shell, size, rounds);
      const start = starts.get(each) ?? { lastmile: 0, plain: 0 };
      const measure = `${nameOf(section, each)}_${size}`;
      const lastmile = costs.lastmile - start.lastmile;
      rows.push(
        { measure: `${measure}_ms`, value: lastmile, unit: 'ms' },
        { measure: `${measure}_vs_plain`, value: lastmile / (costs.plain - start.plain), unit: 'ratio' },
      );
    }
  }
  return rows;
}

async function costsOf(each: Case, shell: Shell, size: number, rounds: number): Promise<Costs> {
  const lastmile: number[] = [];
  const plain: number[] = [];
  for (let round = 0; round < rounds; round++) {
    await shell(each.before ?? '', size);
    const ours = await shell(each.lastmile, size);
    const theirs = await shell(each.plain, size);
    await shell(each.check ?? '', size);
    lastmile.push(ours.script + ours.broker);
    plain.push(theirs.script + (each.plainCallsBroker ? theirs.broker : 0));
  }
  return { lastmile: median(lastmile), plain: median(plain) };
}
