import { X509Certificate } from 'node:crypto';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { keyDigest } from '../../../test/fakes/certificates/renewal-request.ts';
import { scheduleClock } from '../../../test/fakes/key-use/schedule-clock.ts';
import { createCa } from '../../server/ca/pki.ts';
import { openState } from '../../state/open-state.ts';
import { AbsenceRows } from '../../state/tables/absence-rows.ts';
import { RenewalLines } from './lines.ts';
import { Successors } from './successors.ts';

const MINUTE = 60_000;
const DAY = 86_400_000;
const START = Date.UTC(2030, 0);
const [FIRST, SECOND, THIRD] = ['a', 'b', 'c'].map((digit) => digit.repeat(64));
const LINE = { workload: 'spiffe://example.org/app', firstKey: FIRST };
const root = await createCa('Lastmile bootstrap CA', 'example.org', START);
const ROOT_KEY = keyDigest(root.keyPem);

async function open() {
  const directory = await mkdtempDisposable(join(tmpdir(), 'lastmile-lines-'));
  const store = await openState(directory.path, () => undefined);
  onTestFinished(() => {
    store.close();
    return directory.remove();
  });
  const world = { day: 0, frozen: '', workloads: new Set([LINE.workload]) };
  const clock = scheduleClock(() => START + world.day * DAY);
  const successors = new Successors(store, clock, () => 604_800_000);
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
  expect(await successors.bind(LINE, FIRST, SECOND, START)).toMatchObject([{ holder: SECOND }]);
});

it("ends a derived credential when the line's root expires or its workload opts out", async () => {
  const { world, lines } = await open();
  const origin = [{ id: LINE.workload, key: FIRST, line: { root: ROOT_KEY, versions: [] } }];
  const caller = {
    identity: { spiffeId: { id: 'spiffe://example.org/job' }, credential: { lineage: { origin } } },
  };
  expect(lines.check(caller)).toBeUndefined();
  world.day = 3651;
  expect(lines.check(caller)?.message).toContain('has expired');
  world.workloads.clear();
  expect(lines.check(caller)?.message).toContain('no longer lists');
});

describe('the use of a superseded certificate after the grace period', () => {
  async function superseded() {
    const { world, successors, lines } = await open();
    await successors.bind(LINE, FIRST, SECOND, START);
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const onCopy = vi.fn();
    lines.onCopy = onCopy;
    const lineage = { origin: [{ id: LINE.workload, key: FIRST, line: { root: ROOT_KEY, versions: [] } }] };
    function use(keySha256: string) {
      const credential = keySha256 === FIRST ? { keySha256 } : { keySha256, lineage };
      expect(lines.check({ identity: { spiffeId: { id: LINE.workload }, credential } })).toBeUndefined();
    }
    function pass(minutes: number) {
      world.day += (minutes * MINUTE) / DAY;
      vi.advanceTimersByTime(minutes * MINUTE);
    }
    world.day = 3;
    return { successors, lines, onCopy, use, pass, retry: () => lines.recordRetry(LINE, FIRST, SECOND) };
  }

  it('is reported at once if the successor has made a request, whatever its holder repeats', async () => {
    const { onCopy, use, retry } = await superseded();
    use(SECOND);
    retry();
    use(FIRST);
    expect(onCopy).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ ...LINE, sign: 'superseded' }));
  });

  it('is reported at once if the successor was renewed', async () => {
    const { successors, onCopy, use } = await superseded();
    await successors.bind(LINE, SECOND, THIRD, START);
    use(FIRST);
    expect(onCopy).toHaveBeenCalledOnce();
  });

  it('is reported once the host has had time to retry, even if it is not repeated', async () => {
    const { onCopy, use, pass } = await superseded();
    use(FIRST);
    pass(74);
    expect(onCopy).not.toHaveBeenCalled();
    pass(1);
    expect(onCopy).toHaveBeenCalledOnce();
  });

  it('is not reported if the host retries after an outage, until another grace period has passed', async () => {
    const { onCopy, use, pass, retry } = await superseded();
    for (let quarter = 0; quarter < 4; quarter += 1) {
      use(FIRST);
      pass(15);
    }
    retry();
    use(SECOND);
    pass(120);
    use(FIRST);
    expect(onCopy).not.toHaveBeenCalled();
    pass(24 * 60);
    use(FIRST);
    expect(onCopy).toHaveBeenCalledOnce();
  });

  it('is not reported by a broker that has stopped', async () => {
    const { lines, onCopy, use, pass } = await superseded();
    use(FIRST);
    lines[Symbol.dispose]();
    pass(120);
    expect(onCopy).not.toHaveBeenCalled();
  });
});
