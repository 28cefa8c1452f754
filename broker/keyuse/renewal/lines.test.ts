import { X509Certificate } from 'node:crypto';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { keyDigest } from '../../../test/fakes/renewal-request.ts';
import { scheduleClock } from '../../../test/fakes/schedule-clock.ts';
import { createCa } from '../../server/dev/pki.ts';
import { openState } from '../../state/open-state.ts';
import { AbsenceRows } from '../../state/tables/absence-rows.ts';
import { RenewalLines } from './lines.ts';
import { Successors } from './successors.ts';

const DAY = 86_400_000;
const START = Date.UTC(2030, 0);
const [FIRST, SECOND] = ['a', 'b'].map((digit) => digit.repeat(64));
const LINE = { workload: 'spiffe://example.org/app', firstKey: FIRST };
const root = await createCa('Lastmile bootstrap CA', 'example.org', START);

async function open() {
  const directory = await mkdtempDisposable(join(tmpdir(), 'lastmile-lines-'));
  const store = await openState(directory.path, () => undefined);
  onTestFinished(() => {
    store.close();
    return directory.remove();
  });
  const world = { day: 0, frozen: '', workloads: new Set([LINE.workload]) };
  const clock = scheduleClock(() => START + world.day * DAY);
  const successors = new Successors(store, clock);
  const lines = new RenewalLines({
    settings: () => ({ workloads: [...world.workloads], lifetimeMs: 7 * DAY, graceMs: DAY }),
    tls: { bundle: { roots: [new X509Certificate(root.certificatePem)], renewal: world } },
    freezes: { isFrozen: (_kind, name) => name === world.frozen },
    successors,
    clock,
  });
  return { world, store, successors, lines };
}

it('binds a successor beside an absent member', async () => {
  const { store, successors } = await open();
  store.switchOver();
  new AbsenceRows(store).begin(['b'], { epoch: 'e', version: 1, root: '', since: START });
  expect(await successors.bind(LINE, FIRST, SECOND, START)).toMatchObject({ holder: SECOND });
});

it('reports a host that has missed more than a weekend, until its line is frozen', async () => {
  const { world, successors, lines } = await open();
  await successors.bind(LINE, FIRST, SECOND, START);
  world.day = 4;
  expect(lines.overdue()).toEqual([]);
  world.day = 5;
  expect(lines.overdue()).toMatchObject([{ ...LINE, notAfter: START + 7 * DAY }]);
  world.frozen = FIRST;
  expect(lines.overdue()).toEqual([]);
});

it("ends a derived credential when the line's root expires or its workload opts out", async () => {
  const { world, lines } = await open();
  const origin = [{ id: LINE.workload, key: FIRST, line: { root: keyDigest(root.keyPem), versions: [] } }];
  const caller = {
    identity: { spiffeId: { id: 'spiffe://example.org/job' }, credential: { lineage: { origin } } },
  };
  expect(lines.check(caller)).toBeUndefined();
  world.day = 3651;
  expect(lines.check(caller)?.message).toContain('has expired');
  world.workloads.clear();
  expect(lines.check(caller)?.message).toContain('no longer lists');
});
