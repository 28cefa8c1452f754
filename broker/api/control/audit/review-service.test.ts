import { expect, it } from 'vitest';
import { serveReviews } from './review-service.ts';

const version = (more = {}) => ({
  name: 'data',
  version: 1,
  state: 'active',
  spec: { type: 'aes' },
  purpose: 'encrypt',
  algorithms: ['A256GCM'],
  ...more,
});

async function heldOperations(...versions: object[]): Promise<string[]> {
  const handlers = new Map();
  const methods = { serve: (_service, name, handler) => handlers.set(name, handler), auditRead: () => 0 };
  serveReviews(methods, {
    catalog: { names: () => ['data'], versions: () => versions },
    typedKeys: new Set(),
    freezes: { list: () => [] },
    policies: () => ({ read: () => Buffer.alloc(0) }),
    administrators: () => [],
    securitySettings: () => ({}),
    alarms: () => [],
    grantedApprovals: () => [],
    clock: { now: () => 0 },
  });
  const { abilities } = await handlers.get('GetAccess')({ policyHash: '' }, { decision: {} });
  expect(abilities.map(({ operation }) => operation)).toContain('decrypt');
  return abilities.filter(({ held }) => held).map(({ operation }) => operation);
}

it('marks as held only what no version can do since a restore', async () => {
  const held = version({ hold: 'superseded' });
  const operations = await heldOperations(held);
  expect(operations).toContain('encrypt');
  expect(operations).not.toContain('decrypt');
  expect(await heldOperations(held, version({ version: 2 }))).toEqual([]);
});
