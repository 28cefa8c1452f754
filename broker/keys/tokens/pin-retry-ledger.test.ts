import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { WorkerFrame } from '../../../hsm-adapters/protocol/worker-frames.ts';
import { awkward } from '../../../test/fakes/cluster/awkward-store.ts';
import { ledgerIn } from '../../../test/fakes/cluster/stores.ts';
import { answered, find, openToken } from '../../../test/fakes/tokens/token-supervisor-fixture.ts';
import { RestrictionWrites } from '../../state/restriction-writes.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { TokenRows, type TokenStore } from '../../state/tables/token-rows.ts';

const SERIAL = 'cafe0001';
const PIN = 'file:/etc/example/pin';

describe('PIN attempts with a slow or unavailable store', () => {
  let store: StateStore;
  beforeEach(() => {
    store = new StateStore(':memory:');
  });
  afterEach(() => store.close());
  const outcome = () => new TokenRows(store).lastLogin(SERIAL, PIN)?.outcome;
  const openBehind = (reach: (port: TokenStore) => TokenStore) =>
    openToken({ stored: ledgerIn(store, new RestrictionWrites(), reach) });

  /** Stores the attempt, but delays the store's acknowledgement until the test releases it. */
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

  it('close() waits for a login in progress and refuses new attempts', async () => {
    const ledger = ledgerIn(store, new RestrictionWrites());
    await ledger.recordAttempt(SERIAL, PIN, false);
    const atClose = ledger.close().then(outcome);
    await expect(ledger.recordAttempt('another', PIN, false)).rejects.toThrow('shutting down');
    await answered();
    await ledger.recordOutcome(SERIAL, PIN, 'accepted');
    expect(await atClose).toBe('accepted');
  });

  it('sends the PIN to the token only after the database confirms that it recorded the login attempt', async () => {
    const supervised = openLate();
    await find(supervised);
    expect(outcome()).toBe('unfinished');
    expect(supervised.worker.logins).toBe(0);
    supervised.acknowledge();
    await answered();
    expect(supervised.worker.logins).toBe(1);
  });

  it('never sends the PIN to the token if the store does not confirm recording the attempt, even after the worker restarts', async () => {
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

  it('sends no PIN while the store is unreachable, and a restarted worker logs in once after it recovers', async () => {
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
    ['the worker is replaced', (worker: ReturnType<typeof openToken>['worker']) => worker.respawn()],
    ['the worker exits', () => undefined],
  ])('does not send the PIN if %s before the store responds', async (_, next) => {
    const supervised = openLate();
    await find(supervised);
    supervised.worker.exit();
    next(supervised.worker);
    supervised.acknowledge();
    await answered();
    expect(supervised.worker.logins).toBe(0);
  });

  it('does not send the PIN if the token is quarantined before the store responds', async () => {
    const supervised = openLate();
    supervised.worker.lingers = true;
    await find(supervised);
    supervised.token.quarantine('wrong bytes');
    supervised.acknowledge();
    await answered();
    expect(supervised.worker.logins).toBe(0);
  });

  it('only one of several brokers tries the PIN, and none retries after a rejection', async () => {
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

  it('persists a PIN rejection once the store recovers', async () => {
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
