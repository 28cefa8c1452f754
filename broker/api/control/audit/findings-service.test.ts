import { expect, it, vi } from 'vitest';
import { serveFindings } from './findings-service.ts';

const inDays = (days: number) => new Date(Date.now() + days * 86_400_000).toISOString();
const spiffeId = 'spiffe://example.org/ci';

function expectFindings(more = {}, { decision = {}, active = [] } = {}) {
  const handlers = new Map();
  serveFindings(
    {
      serve: (_service, name, handler) => handlers.set(name, handler),
      change: async () => ({ leafIndex: 1 }),
      position: vi.fn(),
    },
    { patterns: { active: () => active }, apply: vi.fn(), share: vi.fn() },
    {},
  );
  const request = {
    signals: ['new-network'],
    workloads: [spiffeId],
    max: 1,
    until: inDays(399),
    reason: 'planned',
    end: '',
  };
  return handlers.get('ExpectFindings')(
    { ...request, ...more },
    { decision, caller: { identity: { spiffeId: { id: spiffeId } } } },
  );
}

it('only a role without a scope can mark findings as expected', async () => {
  expect((await expectFindings()).id).toMatch(/^expected-/);
  await expect(expectFindings({}, { decision: { scope: { keys: ['app/*'] } } })).rejects.toThrow(
    'without a scope',
  );
});

it('allows at most 100 active patterns', async () => {
  await expect(expectFindings({}, { active: Array(100).fill({ id: 'a' }) })).rejects.toThrow('end one first');
});

it.each([
  ['a canary', { signals: ['canary'] }, 'never expected'],
  ['an unknown signal', { signals: ['all'] }, 'each signal must be'],
  ['no signal', { signals: [] }, 'each signal must be'],
  ['no workload', { workloads: [] }, 'at least one workload'],
  ['too many workloads', { workloads: Array(100).fill(spiffeId) }, 'at most 2048'],
  ['a malformed workload', { workloads: ['ci'] }, 'the workload ci'],
  ['no maximum', { max: 0 }, 'positive integer'],
  ['a distant expiry', { until: inDays(401) }, 'next 400 days'],
  ['a past expiry', { until: inDays(-1) }, 'next 400 days'],
  ['no reason', { reason: '' }, 'reason'],
  ['an unknown ID to end', { end: 'other' }, 'no active pattern'],
])('rejects a pattern with %s', async (_what, request, message) => {
  await expect(expectFindings(request)).rejects.toThrow(message);
});
