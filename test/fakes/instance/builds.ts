/** Builds for upgrade tests. Each runs its own prelude and then this tree, and is installed by switching a symlink. */

import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { VERSION } from '../../../broker/common/telemetry/version.ts';
import type { STEPS } from '../../../broker/server/upgrade/messages.ts';
import { type Ended, typeIn } from '../commands/terminal.ts';
import { MAIN, type RunningInstance, serveInstance } from './instance.ts';
import { releaseAway } from './versions.ts';

export type Step = keyof typeof STEPS;

export class Builds implements Disposable {
  /** In place of /opt. */
  readonly directory = realpathSync(mkdtempSync(join(tmpdir(), 'lastmile-builds-')));
  /** The entry point that starts the service. */
  readonly installed = join(this.directory, 'lastmile/broker/main.mjs');
  readonly #order = join(this.directory, 'halt-at');
  #halts = 0;

  constructor() {
    writeFileSync(this.#order, '');
    this.install('0.1.0');
  }

  programOf(name: string): string {
    return join(this.directory, `lastmile-${name}/broker/main.mjs`);
  }

  make(name: string, prelude = ''): void {
    mkdirSync(dirname(this.programOf(name)), { recursive: true });
    writeFileSync(join(this.programOf(name), '../../package.json'), JSON.stringify({ version: VERSION }));
    writeFileSync(
      this.programOf(name),
      `import { subscribe } from 'node:diagnostics_channel';
import { readFileSync, writeSync } from 'node:fs';
import { registerHooks } from 'node:module';
/** Makes this build differ from the tree: edits a source file, or the part of a bundle that a comment with its path begins. */
const patch = (file, from, to) => registerHooks({ load(url, context, next) {
  const loaded = next(url, context);
  if (!url.startsWith('file:')) return loaded;
  const edit = (part) => url.endsWith(file) || part.split('\\n', 1)[0].endsWith(file) ? part.replace(from, to) : part;
  const source = String(loaded.source);
  const edited = source.split(/^(?=\\/\\/ \\S+\\.[cm]?[jt]s$)/m).map(edit).join('');
  return edited === source ? loaded : { ...loaded, source: edited };
} });
subscribe('lastmile:upgrade', (step) => {
  const [wanted, number] = readFileSync(${JSON.stringify(this.#order)}, 'utf8').split(' ');
  if (step !== wanted) return;
  writeSync(1, 'halt ' + number + '.\\n');
  while (readFileSync(${JSON.stringify(this.#order)}, 'utf8') !== '') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
});
${prelude}
await import(${JSON.stringify(MAIN)});
`,
    );
  }

  install(name: string, prelude = ''): string {
    this.make(name, prelude);
    this.link(name);
    return this.programOf(name);
  }

  /** Switches the link, as installing a package does. */
  link(name: string): void {
    const link = join(this.directory, 'lastmile');
    rmSync(link, { force: true });
    symlinkSync(`lastmile-${name}`, link);
  }

  /** Stops the instance's broker, and restarts it with the installed build. */
  async adopt({ directory, end }: RunningInstance): Promise<RunningInstance> {
    await end();
    return serveInstance({ parent: dirname(directory), directory, program: this.installed });
  }

  /** Runs `lastmile upgrade`, pausing the broker at `step` until `meanwhile` completes. */
  async upgradeHalting(instance: RunningInstance, step: Step, meanwhile: () => unknown): Promise<Ended> {
    const halted = this.haltAt(instance, step);
    const ended = upgrade(instance);
    try {
      const early = await Promise.race([halted, ended]);
      if (early !== undefined) throw new Error(`the upgrade ended before ${step}: ${early.err}`);
      await meanwhile();
    } finally {
      this.goOn();
    }
    return ended;
  }

  /** Resolves when a broker pauses at `step`. */
  haltAt(instance: RunningInstance, step: Step): Promise<void> {
    writeFileSync(this.#order, `${step} ${++this.#halts}`);
    return instance.says(new RegExp(`halt ${this.#halts}\\.`));
  }

  goOn(): void {
    writeFileSync(this.#order, '');
  }

  [Symbol.dispose](): void {
    rmSync(this.directory, { recursive: true });
  }
}

/** The prelude of a next release that adds a table to the state. */
export const NEWER_STATE = `patch('state/sqlite/migrations.ts', /\\];\\s*$/, "].concat('CREATE TABLE later (a TEXT) STRICT;');");
patch('telemetry/version.ts', 'manifest.version', "'${releaseAway(1)}'");`;

export function upgrade(
  { directory }: Pick<RunningInstance, 'directory'>,
  ...more: string[]
): Promise<Ended> {
  return typeIn(directory, ['upgrade', '--instance', directory, '--reason', 'a test', ...more]);
}
