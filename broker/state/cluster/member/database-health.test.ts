import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { FakePauses } from '../../../../test/fakes/runner/fake-pauses.ts';
import { JournalError } from '../journal.ts';
import { DatabaseHealth } from './database-health.ts';

let health: DatabaseHealth;
let latencyMs: number;

beforeEach(async () => {
  vi.useFakeTimers();
  const respond = async () => {
    await vi.advanceTimersByTimeAsync(latencyMs);
    return { durability: 'synchronous' };
  };
  health = new DatabaseHealth({ poll: respond, append: respond, beat: respond }, Date.now);
  latencyMs = 1;
  await health.poll(0);
});
afterEach(() => vi.useRealTimers());

async function beats(count: number, ms = 1): Promise<void> {
  for (let i = 0; i < count; i++) {
    latencyMs = ms;
    await health.beat(undefined, false);
    vi.advanceTimersByTime(1000);
  }
}

async function commits(count: number, ms: number, waitsForStandby = true): Promise<void> {
  latencyMs = ms;
  for (let i = 0; i < count; i++) await health.append({ waitsForStandby });
}

test('occasional slow calls are no trouble', async () => {
  for (let i = 0; i < 10; i++) {
    await beats(2, 1500);
    await commits(1, 1);
    expect(health.trouble).toBeUndefined();
    await beats(6);
  }
});

test('occasional slow calls excuse at most a minute of silence, and a trouble all of its time', async () => {
  for (let i = 0; i < 20; i++) {
    await beats(1, 600);
    await beats(7);
  }
  expect(health.trouble).toBeUndefined();
  expect(health.excusedSilenceMs).toBe(60_000);
  await beats(100, 600);
  await beats(5);
  expect(health.excusedSilenceMs).toBeGreaterThan(165_000);
});

test('one slow call explains a stale replica, already while it runs, but not for long', async () => {
  expect(health.explainAge(5000)).toBeUndefined();
  const answer = Promise.withResolvers();
  health = new DatabaseHealth({ beat: () => answer.promise }, Date.now);
  const beating = health.beat(undefined, false);
  await vi.advanceTimersByTimeAsync(3000);
  expect(health.explainAge(3000)).toMatchObject({ condition: 'slow' });
  answer.resolve();
  await beating;
  expect(health.explainAge(3000)).toMatchObject({ condition: 'slow' });
  expect(health.explainAge(100)).toBeUndefined();
  vi.advanceTimersByTime(2000);
  expect(health.explainAge(5000)).toBeUndefined();
});

test('a pause of the process does not make a call slow', async () => {
  vi.useRealTimers();
  using pauses = new FakePauses();
  health = new DatabaseHealth({ beat: () => Promise.withResolvers().promise }, Date.now);
  const explanationAfter = async (ms: number) => {
    vi.advanceTimersByTime(ms);
    await new Promise(setImmediate);
    return health.explainAge(3000);
  };
  void health.beat(undefined, false);
  pauses.pause(3000);
  expect(await explanationAfter(600)).toBeUndefined();
  expect(await explanationAfter(600)).toMatchObject({ condition: 'slow' });
});

test('a latency near the limit raises one trouble, which ends after ten quick seconds', async () => {
  await beats(3, 550);
  for (const ms of [450, 550, 450, 1]) {
    await beats(8, ms);
    expect(health.trouble).toMatchObject({ condition: 'slow' });
  }
  await beats(2);
  expect(health.trouble).toBeUndefined();
});

test('a successful read does not end a failure', async () => {
  health.failed(new JournalError('away', 'read-only', { condition: 'read-only' }));
  await health.poll(0);
  expect(health.trouble).toMatchObject({ condition: 'read-only', isFailing: true });
  health.recovered();
  expect(health.trouble).toBeUndefined();
});

test('failures that keep returning are one trouble', async () => {
  for (let i = 0; i < 3; i++) {
    health.failed(new JournalError('away', 'reset'));
    health.recovered();
    await beats(2);
  }
  expect(health.trouble?.problem).toMatch(/repeatedly.*reset/);
});

test('a slow standby stays a trouble between rare requests, although other writes are quick', async () => {
  await commits(3, 900);
  for (let i = 0; i < 3; i++) {
    await commits(1, 1, false);
    await beats(60);
    expect(health.trouble?.problem).toContain('commits');
    await commits(1, 900);
  }
  await beats(120);
  expect(health.trouble).toBeUndefined();
});

test('quick heartbeats end a general slowness without another commit', async () => {
  await beats(1, 900);
  await commits(5, 900);
  await beats(11);
  expect(health.trouble).toBeUndefined();
});

test("a failure excuses only a peer's silence that began with it, and only for a while", async () => {
  await beats(60);
  expect(health.excusedSilenceMs).toBe(0);
  vi.advanceTimersByTime(20_000);
  health.failed(new JournalError('away', 'down'));
  health.recovered();
  await beats(3);
  expect(health.excusedSilenceMs).toBeGreaterThan(24_000);
  expect(health.excusedSilenceMs).toBeLessThan(30_000);
  await beats(7);
  expect(health.excusedSilenceMs).toBe(0);
});
