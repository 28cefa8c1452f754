import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { WorkerFrame } from '../../../hsm-adapters/protocol/worker-frames.ts';
import { awkward } from '../../../test/fakes/awkward-store.ts';
import { ledgerIn } from '../../../test/fakes/stores.ts';
import { answered, find, openToken } from '../../../test/fakes/token-supervisor-fixture.ts';
import { RestrictionWrites } from '../../state/restriction-writes.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { TokenRows, type TokenStore } from '../../state/tables/token-rows.ts';

const SERIAL = 'cafe0001';
const PIN = 'file:/etc/example/pin';

describe('a PIN, with a store that is not at hand', () => {
  let store: StateStore;
  beforeEach(() => {
    store = new StateStore(':memory:');
  });
  afterEach(() => store.close());
  const outcome = () => new TokenRows(store).lastLogin(SERIAL, PIN)?.outcome;
  const openBehind = (reach: (port: TokenStore) => TokenStore) =>
    openToken({ stored: ledgerIn(store, new RestrictionWrites(), reach) });

  /** The attempt is on record, and the answer that says so comes when the test wants it. */
  function openLate() {
    const { promise: answer, resolve: acknowledge } = Promise.withResolvers<void>();
    const supervised = openBehind((port) =>
      Object.create(port, {
        beginLogin: {
          value: async (...attempt: Parameters<TokenStore['beginLogin']>) => {
            const begun = await port.beginLogin(...attempt);
            await answer;
            return begun;
          },
        },
      }),
    );
    return { ...supervised, acknowledge };
  }

  it('that is at a token keeps the broker from closing its state, and no other is tried meanwhile', async () => {
    const ledger = ledgerIn(store, new RestrictionWrites());
    await ledger.recordAttempt(SERIAL, PIN, false);
    const atClose = ledger.close().then(outcome);
    await expect(ledger.recordAttempt('another', PIN, false)).rejects.toThrow('shutting down');
    await answered();
    await ledger.recordOutcome(SERIAL, PIN, 'accepted');
    expect(await atClose).toBe('accepted');
  });

  it('is tried once the store has said that the attempt is on record, and not before', async () => {
    const supervised = openLate();
    await find(supervised);
    expect(outcome()).toBe('unfinished');
    expect(supervised.worker.logins).toBe(0);
    supervised.acknowledge();
    await answered();
    expect(supervised.worker.logins).toBe(1);
  });

  it('is not tried when the answer to the record got lost, nor by the next worker', async () => {
    const supervised = openBehind((port) =>
      awkward(port, { turns: () => 0, isLost: (method) => method === 'beginLogin' }),
    );
    await find(supervised);
    expect(outcome()).toBe('unfinished');
    expect(supervised.worker.kills[0]).toContain('the login attempt could not be recorded');
    supervised.worker.exit();
    supervised.worker.respawn();
    await find(supervised);
    expect(supervised.token.state).toBe('blocked');
    expect(supervised.worker.logins).toBe(0);
  });

  it('is tried once by the next worker when the store could not be reached', async () => {
    let isAway = true;
    const supervised = openBehind((port) => awkward(port, { turns: () => 0, isAway: () => isAway }));
    await find(supervised);
    expect(supervised.worker.logins).toBe(0);
    isAway = false;
    supervised.worker.exit();
    supervised.worker.respawn();
    await find(supervised);
    expect(supervised.worker.logins).toBe(1);
  });

  it.each([
    ['its worker is replaced', (worker: ReturnType<typeof openToken>['worker']) => worker.respawn()],
    ['its worker is gone', () => undefined],
  ])('is not tried when %s before the store answers', async (_, next) => {
    const supervised = openLate();
    await find(supervised);
    supervised.worker.exit();
    next(supervised.worker);
    supervised.acknowledge();
    await answered();
    expect(supervised.worker.logins).toBe(0);
  });

  it('is not tried when the token left service before the store answers', async () => {
    const supervised = openLate();
    supervised.worker.lingers = true;
    await find(supervised);
    supervised.token.quarantine('wrong bytes');
    supervised.acknowledge();
    await answered();
    expect(supervised.worker.logins).toBe(0);
  });

  it('is tried by one of several brokers that find the token at once, and not again once it was refused', async () => {
    const brokers = Array.from({ length: 4 }, () => openBehind((port) => port));
    await Promise.all(brokers.map((broker) => find(broker)));
    const tried = brokers.filter(({ worker }) => worker.logins > 0);
    expect(tried).toHaveLength(1);
    tried[0]!.worker.say(WorkerFrame.LoggedIn, 0, { outcome: 'rejected' });
    await answered();
    const later = openBehind((port) => port);
    await find(later);
    expect(later.worker.logins).toBe(0);
    expect(later.token.advice).toContain('rejected the PIN');
  });

  it('stays refused, also where the store did not hear of it at first', async () => {
    let isAway = false;
    const writes = new RestrictionWrites();
    const reach = (port: TokenStore) => awkward(port, { turns: () => 0, isAway: () => isAway });
    const supervised = openToken({ stored: ledgerIn(store, writes, reach) });
    await find(supervised);
    isAway = true;
    supervised.worker.say(WorkerFrame.LoggedIn, 0, { outcome: 'rejected' });
    await answered();
    expect([outcome(), writes.isSettled]).toEqual(['unfinished', false]);
    isAway = false;
    await writes.settle();
    expect([outcome(), writes.isSettled]).toEqual(['rejected', true]);
  });
});
