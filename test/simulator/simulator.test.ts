/** Runs the simulator on fixed seeds and kept scenarios. It needs processes of its own: see virtual-time.ts. */

import { execFile } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { CONTROL_TRAITS, METHODS } from '../../broker/proto/methods.ts';
import { EXEMPTIONS, READS } from './exemptions.ts';
import { LIMITS } from './model/limits.ts';
import { RARE_PATHS, REGRESSIONS } from './regressions.ts';

const HERE = import.meta.dirname;
/** One process runs each list. */
const SEEDS = ['1-22', '23-44'];
const KEPT = Object.entries({ ...REGRESSIONS, ...RARE_PATHS });

function simulate(args: string[], nodeOptions: string[] = []) {
  return new Promise((resolve, reject) => {
    execFile(
      process.execPath,
      [...nodeOptions, join(HERE, 'main.ts'), '--json', ...args],
      (_error, out, err) => {
        if (out === '') reject(new Error(err));
        else resolve({ ...JSON.parse(out), printed: err });
      },
    );
  });
}

const replays = (scenarios: string[]) => scenarios.flatMap((scenario) => ['--replay', scenario]);
const failuresOf = (report, index: number) =>
  report.failures.filter((text) => text.startsWith(`replay ${index + 1} `));

describe('the simulator', () => {
  let seeded = [];
  let kept = {};
  const namesIn = (reports, field: string) => reports.flatMap((report) => Object.keys(report[field]));

  beforeAll(async () => {
    seeded = await Promise.all(SEEDS.map((seeds) => simulate(['--no-shrink', '--seeds', seeds])));
    kept = await simulate(replays(KEPT.map(([, scenario]) => scenario)));
    for (const { printed } of seeded) process.stdout.write(printed.slice(printed.indexOf('ACTION')));
  }, 1_200_000);

  it('finds no violation with the fixed seeds', () => {
    expect(seeded.flatMap(({ failures }) => failures)).toEqual([]);
  });

  for (const [index, [name]] of KEPT.entries()) {
    it(`shows that ${name}`, () => expect(failuresOf(kept, index)).toEqual([]));
  }

  it('has no action that is always refused', () => {
    const neverSucceeds = (name) => [...seeded, kept].every(({ actions }) => actions[name].succeeded === 0);
    expect(Object.keys(kept.actions).filter(neverSucceeds)).toEqual([]);
  });

  it('calls every RPC that changes state, except exactly the exempt ones', () => {
    const called = namesIn([...seeded, kept], 'rpcs');
    const isRead = (rpc) => READS.test(rpc) && (CONTROL_TRAITS.get(rpc)?.effect ?? 'none') === 'none';
    const rpcs = METHODS.map(({ service, name }) => `${service}.${name}`);
    const uncalled = rpcs.filter((rpc) => !isRead(rpc) && !called.includes(rpc));
    expect(uncalled.sort()).toEqual(Object.keys(EXEMPTIONS).sort());
  });
});

it('finds a planted fault, and shrinks it to the steps that cause it', async () => {
  const long = '2 sign hours-pass encrypt sign-as-other:0:2 read ask-outstanding';
  const { failures } = await simulate(
    ['--shrink', '--replay', long],
    ['--import', join(HERE, 'planted-fault.ts')],
  );
  expect(failures).toEqual([expect.stringContaining("--replay '1 encrypt:0:0 ask-outstanding:0:0'")]);
});

describe('the model', () => {
  it('imports nothing from outside its folder', () => {
    const imports = globSync(join(HERE, 'model/*.ts')).flatMap(
      (file) => readFileSync(file, 'utf8').match(/(?<=from |import\()'.*'/g) ?? [],
    );
    expect(imports).not.toEqual([]);
    expect(imports.filter((path) => !/^'\.\/[\w-]+\.ts'$/.test(path))).toEqual([]);
  });

  it.each(Object.entries(LIMITS))('names a section of the manual for its exception %s', (_name, link) => {
    const [page, anchor] = link.split('#');
    const headings = readFileSync(join(HERE, '../../docs', page), 'utf8').match(/(?<=^#+ ).*/gm);
    expect(headings.map((heading) => heading.toLowerCase().replace('.', '').replaceAll(' ', '-'))).toContain(
      anchor,
    );
  });
});
