/** Counts the source lines that a production broker loads by default. broker-code.test.ts compares them with a real broker's. */

import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { ALWAYS, OPTIONAL } from '../../integration/isolation/broker-code.ts';

/** The modules that the broker reaches without a static import: its entry points, its threads and its default features. */
const ROOTS = [
  'broker/main',
  'broker/cli/program',
  'broker/cli/commands/serve',
  'broker/server/serve',
  'broker/server/policy/reader-thread',
  'broker/server/process/addons',
  'broker/server/process/digest-thread',
  'broker/common/crypto/verifier-thread',
  ...OPTIONAL.anomalies.own,
];
const STATIC_IMPORT = /^(?:import|export) (?!type )(?:[\w\s{},*]+ from )?'(\.[^']+\.ts)'/gm;
/** Coarse, so that the page rarely changes. */
const ROUNDED_TO = 5000;
const SENTENCE = /about [\d,]+ lines of Lastmile and \d+ packages/;

const read = (path: string): string => readFileSync(new URL(`../../../${path}`, import.meta.url), 'utf8');

export function defaultModules(): Set<string> {
  const modules = new Set(ROOTS.map((root) => `${root}.ts`));
  for (const module of modules) {
    for (const [, target] of read(module).matchAll(STATIC_IMPORT)) modules.add(join(dirname(module), target));
  }
  return modules;
}

export function linesOf(modules: Iterable<string>): number {
  return [...modules].reduce((sum, module) => sum + read(module).split('\n').length - 1, 0);
}

/** Returns the handwritten page with its figures brought up to date. */
export function withLoadedCode(path: string): string {
  const page = read(path);
  if (!SENTENCE.test(page)) throw new Error(`${path} has no sentence that matches ${SENTENCE}`);
  const lines = Math.round(linesOf(defaultModules()) / ROUNDED_TO) * ROUNDED_TO;
  return page.replace(
    SENTENCE,
    `about ${lines.toLocaleString('en-US')} lines of Lastmile and ${ALWAYS.packages.length} packages`,
  );
}
