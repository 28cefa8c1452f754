import { beforeEach, describe, expect, it } from 'vitest';
import { FakeClock } from '../../../test/fakes/audit/fake-clock.ts';
import { FakeLog } from '../../../test/fakes/audit/fake-log.ts';
import { FakeToken } from '../../../test/fakes/tokens/fake-token.ts';
import { FakeLedger } from '../../../test/fakes/tokens/fake-token-worker.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { TokenAuditor } from './token-audit.ts';

let log: FakeLog;
let clock: FakeClock;
let token: FakeToken;
let failures: unknown[];
let journal: TokenAuditor;

beforeEach(() => {
  log = new FakeLog();
  clock = new FakeClock();
  token = new FakeToken('one');
  failures = [];
  journal = new TokenAuditor({ audit: log, clock, onFailure: (error) => failures.push(error) });
});

/** Returns all entries after pending writes have finished. */
async function told(): Promise<unknown[]> {
  await new Promise((resolve) => setImmediate(resolve));
  return log.entries.map(({ kind, operation, decision, detail }) => {
    expect(kind).toBe('token');
    return [operation, decision, detail?.['state'] ?? detail?.['outcome'], detail?.['changes']];
  });
}

describe('TokenAuditor', () => {
  it("audits a token's initial state and each state change, but not transient states such as `starting`", async () => {
    journal.watch(token);
    clock.advance(1000);
    token.setState('starting');
    token.login();
    clock.advance(1000);
    token.setState('degraded');
    clock.advance(1000);
    token.quarantine('wrong bytes');
    expect(await told()).toEqual([
      ['state', 'allow', 'ready', undefined],
      ['state', 'allow', 'degraded', undefined],
      ['state', 'deny', 'blocked', undefined],
    ]);
    expect(log.entries.at(-1)).toMatchObject({
      subject: 'lastmile',
      detail: { token: 'serial-one', name: 'one', advice: 'wrong bytes', login: 2 },
    });
  });

  it('coalesces a flapping token into one entry per second, with its latest state and a count', async () => {
    journal.watch(token);
    for (let i = 0; i < 50; i++) {
      token.setState('degraded');
      token.setState('ready');
    }
    token.setState('down');
    expect(await told()).toHaveLength(1);
    clock.advance(1000);
    clock.advance(1000);
    token.setState('ready');
    expect(await told()).toEqual([
      ['state', 'allow', 'ready', undefined],
      ['state', 'deny', 'down', 101],
      ['state', 'allow', 'ready', undefined],
    ]);
  });

  it('writes a separate audit entry for each of two monitored tokens', async () => {
    journal.watch(token);
    journal.watch(new FakeToken('two'));
    expect((await told()).length).toBe(2);
  });

  it('audits a login attempt only after the PIN attempt record is stored, and then audits its outcome', async () => {
    const inner = new FakeLedger();
    const ledger = journal.ledger(inner, 'one');
    await ledger.recordAttempt('cafe', 'file:/etc/pin', true);
    await ledger.recordOutcome('cafe', 'file:/etc/pin', 'rejected');
    expect(await told()).toEqual([
      ['login', 'allow', 'unknown', undefined],
      ['login-rejected', 'deny', 'rejected', undefined],
    ]);
    expect(await ledger.lookup('cafe', 'file:/etc/pin')).toBe('rejected');
    inner.refusal = new Error('disk full');
    await expect(ledger.recordAttempt('cafe', 'file:/etc/pin', true)).rejects.toThrow('disk full');
    await expect(ledger.recordFinding('cafe', 'x')).rejects.toThrow('disk full');
    clock.advance(1000);
    expect(await told()).toHaveLength(2);
  });

  it('audits logins in order, at most one attempt per second, each with its outcome', async () => {
    const ledger = journal.ledger(new FakeLedger(), 'one');
    const tell = async (outcome?: 'accepted' | 'rejected'): Promise<void> => {
      await ledger.recordAttempt('cafe', 'file:/etc/pin', true);
      if (outcome !== undefined) await ledger.recordOutcome('cafe', 'file:/etc/pin', outcome);
    };
    await tell('accepted');
    for (let i = 0; i < 20; i++) await tell('accepted');
    await tell();
    expect(await told()).toEqual([
      ['login', 'allow', 'unknown', undefined],
      ['login-accepted', 'allow', 'accepted', undefined],
    ]);
    // The last entry matches the ledger's state: an attempt in progress.
    clock.advance(1000);
    expect((await told()).slice(2)).toEqual([['login', 'allow', 'unknown', 21]]);
    await ledger.recordOutcome('cafe', 'file:/etc/pin', 'rejected');
    expect((await told()).slice(3)).toEqual([['login-rejected', 'deny', 'rejected', undefined]]);
    expect(log.entries.at(-1)?.detail).toMatchObject({ attempt: 22, pin: 'file:/etc/pin' });
    // Another PIN is audited separately, and an operator's reset follows the attempts that it clears.
    await ledger.recordAttempt('cafe', 'file:/etc/other', true);
    await ledger.recordAttempt('cafe', 'file:/etc/other', true);
    await ledger.clear('cafe');
    expect((await told()).slice(4).map((entry) => (entry as unknown[])[0])).toEqual([
      'login',
      'login',
      'login-cleared',
    ]);
  });

  it('writes token events to the audit log in their original order once the log is writable again', async () => {
    const full = new AuditError('AUDIT_UNAVAILABLE', 'no space');
    log.rejection = () => full;
    const ledger = journal.ledger(new FakeLedger(), 'one');
    await ledger.recordAttempt('cafe', 'file:/etc/pin', true);
    await ledger.recordOutcome('cafe', 'file:/etc/pin', 'rejected');
    expect(await told()).toEqual([]);
    clock.advance(1000);
    expect(await told()).toEqual([]);
    log.rejection = () => undefined;
    await ledger.clearFinding('cafe');
    clock.advance(1000);
    expect((await told()).map((entry) => (entry as unknown[])[0])).toEqual([
      'login',
      'login-rejected',
      'quarantine-cleared',
    ]);
    expect(failures.length).toBeGreaterThanOrEqual(4);
  });

  it('flushes pending entries on close, and writes nothing afterwards', async () => {
    journal.watch(token);
    token.setState('degraded');
    journal.close();
    token.setState('down');
    clock.advance(5000);
    expect(await told()).toEqual([
      ['state', 'allow', 'ready', undefined],
      ['state', 'allow', 'degraded', undefined],
    ]);
  });

  it('passes the error of a failed audit log write to its failure callback', async () => {
    const full = new AuditError('AUDIT_UNAVAILABLE', 'no space');
    log.rejection = () => full;
    journal.watch(token);
    await told();
    expect(failures).toEqual([full]);
  });
});
