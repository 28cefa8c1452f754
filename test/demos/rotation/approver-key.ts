/** The keys of two approvers are replaced while a workload signs under their standing grant. */

import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { LastmileError } from '../../../broker/client/transport/errors.ts';
import { Person } from '../../fakes/approvals/approval-fixture.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { rejectionOf } from '../../fakes/runner/rejection.ts';
import { isSignedBy, MESSAGE, publicKeysOf } from './answers.ts';
import type { Table } from './table.ts';

const ASKED = { key: 'agreed/payout', algorithm: 'ES256', message: MESSAGE };
/** The instance's operator submits both approvers' signatures. */
const APPROVERS = ['operator', 'treasurer'];
const RULES = `approvers: []
groups: { treasury: [${APPROVERS.join()}] }
rules:
  - { id: agreed-verifies, workloads: ["${PAYMENTS}"], keys: [${ASKED.key}], operations: [verify] }
  - id: agreed
    workloads: ["${PAYMENTS}"]
    keys: [${ASKED.key}]
    operations: [sign]
    quorum: { approvals: 2, of: treasury, within: 8h, uses: 1000000, covers: rule }`;

/** Approves the grant. @returns one round, which enrols new keys, signs the grant with them, and removes the old keys */
export async function approverKeyRound(
  directory: string,
  admin: ControlClient,
  client: LastmileClient,
  table: Table,
): Promise<() => Promise<void>> {
  const file = join(directory, 'policy.yaml');
  const enrol = async (people: readonly Person[], policy = readFileSync(file, 'utf8')): Promise<void> => {
    const approvers = [...Map.groupBy(people, ({ id }) => id)].map(([id, own]) => ({
      id,
      spiffeId: own[0]!.spiffeId,
      keys: own.map(({ key }) => key),
    }));
    writeFileSync(
      `${file}.new`,
      policy.replace(/^approvers: .*/m, `approvers: ${JSON.stringify(approvers)}`),
    );
    renameSync(`${file}.new`, file);
    await admin.admin('ReloadPolicy', {});
  };
  let current = APPROVERS.map((id) => new Person(id));
  await admin.admin('CreateKey', { key: ASKED.key, algorithms: ['ES256'], tokens: ['a'] });
  await enrol(current, readFileSync(file, 'utf8').replace(/^rules:$/m, RULES));
  const [publicKey] = await publicKeysOf(client, ASKED.key, 1);
  const id = (await rejectionOf(client.sign(ASKED), LastmileError)).metadata['approval']!;
  const { act } = (await admin.approvals('Get', { id })).approval!;
  const approve = async (people: readonly Person[]): Promise<void> => {
    for (const person of people)
      await admin.approvals('Approve', { id, approver: person.id, jws: (await person.sign(act)).signature });
  };
  await approve(current);
  const use = () =>
    table.count('signatures under a standing grant', async (counted) =>
      isSignedBy(publicKey!, MESSAGE, (await client.sign(ASKED, counted)).signature),
    );
  return () =>
    table.during(use, async () => {
      const next = APPROVERS.map((one) => new Person(one));
      await enrol([...current, ...next]);
      await approve(next);
      await enrol(next);
      current = next;
      const { votes } = (await admin.approvals('Get', { id })).approval!;
      if (votes.slice(0, -next.length).some(({ counts }) => counts))
        throw new Error('a removed key still counts');
    });
}
