/** Runs the simulator on fixed seeds and kept scenarios. It needs processes of its own: see virtual-time.ts. */

import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { CONTROL_TRAITS, METHODS } from '../../broker/base/methods.ts';
import { IS_FULL } from '../fakes/runner/property-runs.ts';
import { OPENINGS } from './actions/plots.ts';
import { EXEMPTIONS, READS } from './exemptions.ts';
import { LIMITS } from './model/limits.ts';
import { CATALOGUE, withBug } from './planted/catalogue.ts';
import { RARE_PATHS, REGRESSIONS } from './regressions.ts';
import { replays, simulate } from './simulate.ts';

const HERE = import.meta.dirname;
/** One process runs each list. */
const SEEDS = IS_FULL ? ['1-50', '51-100'] : ['1-28', '29-56'];
const KEPT = Object.entries({ ...REGRESSIONS, ...RARE_PATHS });
const HALVES = Object.values(Object.groupBy(KEPT, (_, index) => index % 2));

const failuresOf = (report, index: number) =>
  report.failures.filter((text) => text.startsWith(`replay ${index + 1} `));

describe('the simulator', () => {
  let seeded = [];
  let kept = [];
  const namesIn = (reports, field: string) => reports.flatMap((report) => Object.keys(report[field]));

  beforeAll(async () => {
    seeded = await Promise.all(SEEDS.map((seeds) => simulate(['--no-shrink', '--seeds', seeds])));
    kept = await Promise.all(HALVES.map((half) => simulate(replays(half.map(([, scenario]) => scenario)))));
    for (const { printed } of seeded) process.stdout.write(printed.slice(printed.indexOf('ACTION')));
  }, 1_200_000);

  it('finds no violation with the fixed seeds', () => {
    expect(seeded.flatMap(({ failures }) => failures)).toEqual([]);
  });

  it('has enough fixed seeds to open with every plot', () => {
    const runs = seeded.reduce((sum, report) => sum + report.runs, 0);
    expect(runs).toBeGreaterThanOrEqual(OPENINGS.length);
  });

  for (const [half, scenarios] of HALVES.entries()) {
    for (const [index, [name]] of scenarios.entries()) {
      it(`shows that ${name}`, () => expect(failuresOf(kept[half], index)).toEqual([]));
    }
  }

  it('has no action that is always refused', () => {
    const neverSucceeds = (name) =>
      [...seeded, ...kept].every(({ actions }) => actions[name].succeeded === 0);
    expect(Object.keys(kept[0].actions).filter(neverSucceeds)).toEqual([]);
  });

  it('calls every RPC that changes state, except exactly the exempt ones', () => {
    const called = namesIn([...seeded, ...kept], 'rpcs');
    const isRead = (rpc) => READS.test(rpc) && (CONTROL_TRAITS.get(rpc)?.effect ?? 'none') === 'none';
    const rpcs = METHODS.map(({ service, name }) => `${service}.${name}`);
    const uncalled = rpcs.filter((rpc) => !isRead(rpc) && !called.includes(rpc));
    expect(uncalled.sort()).toEqual(Object.keys(EXEMPTIONS).sort());
  });
});

it('shrinks a failure to the steps that cause it', async () => {
  const long = '2 sign hours-pass flood encrypt minutes-pass ask-denials';
  const { failures } = await simulate(['--shrink', '--replay', long], 'repeated-denials-count-once');
  expect(failures).toEqual([expect.stringContaining("--replay '1 flood:0:0 ask-denials:0:0'")]);
});

it.each(Object.entries(CATALOGUE))('can still plant the bug %s', (_name, bug) => {
  const source = readFileSync(join(HERE, '../..', bug.file), 'utf8');
  expect(withBug(source, bug)).not.toBe(source);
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
