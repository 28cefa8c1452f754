import { beforeEach, describe, expect, it } from 'vitest';
import { FakeClock } from '../../../test/fakes/audit/fake-clock.ts';
import type { RefusedPeer } from '../../api/gateway/protocol.ts';
import { RefusedHandshakeLogger } from './handshake-logger.ts';

let lines: Record<string, unknown>[];
let clock: FakeClock;
let notes: RefusedHandshakeLogger;
beforeEach(() => {
  lines = [];
  clock = new FakeClock();
  notes = new RefusedHandshakeLogger(
    (level, message, fields) => lines.push({ level, message, ...fields }),
    clock,
  );
});

const refused = (certificate: string, peer = '10.0.0.1:4711'): RefusedPeer => ({
  reason: 'extended-key-usage',
  why: 'extended key usage must have both serverAuth and clientAuth',
  peer,
  certificate,
  claimedSpiffeId: 'spiffe://example.org/ns/payments/sa/api',
});

describe('the operational log of refused certificates', () => {
  it('logs the certificate, claimed ID, peer and reason at most once a minute', () => {
    for (let port = 1; port <= 1_000; port++) notes.note(refused('ab', `10.0.0.1:${port}`));
    expect(lines).toEqual([
      {
        level: 'warn',
        message: 'a client was refused in the TLS handshake',
        reason: 'extended-key-usage',
        why: 'extended key usage must have both serverAuth and clientAuth',
        peer: '10.0.0.1:1',
        certificateSha256: 'ab',
        claimedSpiffeId: 'spiffe://example.org/ns/payments/sa/api',
      },
    ]);
    clock.advance(60_000);
    notes.note(refused('ab'));
    expect(lines).toHaveLength(2);
  });

  it('caps lines per address and in total, and reports the number suppressed', () => {
    for (let i = 0; i < 500; i++) notes.note(refused(`a${i}`, `[2001:db8::1]:${i}`));
    expect(lines).toHaveLength(10);
    notes.note(refused('of somebody else'));
    expect(lines).toHaveLength(11);
    for (let i = 0; i < 500; i++) notes.note(refused('b', `10.1.0.${i}:1`));
    expect(lines).toHaveLength(30);
    clock.advance(60_000);
    expect(lines.at(-1)).toMatchObject({ count: 490 + 481 });
  });
});
