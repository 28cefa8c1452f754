import { expect, it, vi } from 'vitest';
import { LastmileError } from '../../client/transport/errors.ts';
import { clusterClient } from './cluster-client.ts';

function broker(origin, ids, state = 'running') {
  const audit = async (_name, request) => ({
    origin,
    state,
    problems: [],
    expected: [],
    findings: ids.filter((id) => !request.id || id === request.id).map((id) => ({ id, firstAt: '' })),
  });
  return {
    origin,
    client: { audit, admin: vi.fn(async (_name, { ids }) => ({ ids, frozenWorkloads: [] })) },
  };
}

it('acknowledges a finding only at the broker that has it', async () => {
  const [a, b] = [broker('a', ['canary-1']), broker('b', ['canary-1', 'canary-2'])];
  const answer = await clusterClient([a, b], []).admin('AcknowledgeAnomalies', {
    ids: ['canary-1@b', 'canary-2'],
  });
  expect(answer.ids).toEqual(['canary-1@b', 'canary-2@b']);
  expect(a.client.admin).not.toHaveBeenCalled();
});

it.each([
  ['canary-1', [], 'several brokers have'],
  ['canary-2@a', [], 'no broker has'],
  ['canary-2', ['c is missing'], 'c is missing'],
])('acknowledges nothing if %s does not identify one finding', async (id, missing, message) => {
  const brokers = [broker('a', ['canary-1']), broker('b', ['canary-1', 'canary-2'])];
  await expect(
    clusterClient(brokers, missing).admin('AcknowledgeAnomalies', { ids: ['canary-1@a', id] }),
  ).rejects.toThrow(message);
  for (const { client } of brokers) expect(client.admin).not.toHaveBeenCalled();
});

it('a cluster-wide findings list warns about a broker that fails and one with anomaly detection off', async () => {
  const busy = broker('busy', []);
  busy.client.audit = () => Promise.reject(new LastmileError('BUSY', 'try later', { performed: 'no' }));
  const client = clusterClient([busy, broker('a', [], 'off'), broker('b', ['canary-1'])], []);
  expect(await client.audit('ListFindings', {})).toMatchObject({
    state: 'off',
    findings: [{ id: 'canary-1@b' }],
    problems: ['a: anomaly detection is off', 'the findings of busy were not read: try later'],
  });
});
