/** Adds a webhook and rotates its secret with an overlap. The receiver must be able to verify every notification. */

import { generateKeyPairSync, randomBytes } from 'node:crypto';
import type { LastmileClient } from '../../../../broker/client/client.ts';
import type { ControlClient } from '../../../../broker/client/control-client.ts';
import { type At, PAYMENTS, refusal } from '../../../fakes/instance/instance-clients.ts';
import { editYaml, putFile, reload } from '../../../fakes/instance-config.ts';
import { isSignedWith, type Received, startReceiver } from '../../../integration/egress/receiver.ts';
import type { Table } from '../table.ts';

const KEY = 'billing/invoices';
const SECRET = 'secrets/chat';

export async function replaceWebhookSecret(
  instance: At,
  admin: ControlClient,
  client: LastmileClient,
  table: Table,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const receiver = stack.adopt(await startReceiver(), (open) => open.stop());
  const notices = async (isRight: (delivery: Received) => boolean): Promise<void> => {
    for (let i = 0; i < 3; i++)
      await table.count('webhooks while their secret changes', async () => {
        const refused = await refusal(
          client.sign({ key: KEY, algorithm: 'ES256', message: randomBytes(16) }),
        );
        const id = refused.metadata['approval'];
        if (id === undefined) throw refused;
        const isIt = ({ notice }: Received): boolean => notice.data['approval'] === id;
        await receiver.until((received) => received.some(isIt));
        return receiver.received.filter(isIt).every(isRight);
      });
  };
  const policy = await askForApprovals(instance, admin);
  const [old, next] = [randomBytes(16).toString('hex'), randomBytes(16).toString('hex')];
  await putFile(instance, SECRET, old);
  const chat = {
    name: 'chat',
    events: ['approval.opened'],
    webhook: { url: receiver.url, secret: { file: SECRET } },
  };
  const config = await editYaml(instance, (yaml) => yaml.set('courier', { destinations: [chat] }));
  await reload(admin);

  await putFile(instance, SECRET, `${old}\n${next}\n`);
  await Promise.all([reload(admin), notices((one) => isSignedWith(old, one))]);
  await notices((one) => isSignedWith(old, one) && isSignedWith(next, one));
  await putFile(instance, SECRET, next);
  await Promise.all([reload(admin), notices((one) => isSignedWith(next, one))]);
  await notices((one) => !isSignedWith(old, one) && isSignedWith(next, one));

  await putFile(instance, 'lastmile.yaml', config);
  await putFile(instance, 'policy.yaml', policy);
  await Promise.all([reload(admin), admin.admin('ReloadPolicy', {})]);
}

/** Makes each request for `KEY` open an approval request. @returns the previous policy */
async function askForApprovals(instance: At, admin: ControlClient): Promise<string> {
  const publicKey = JSON.stringify(generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' }));
  const before = await editYaml(
    instance,
    (yaml) => {
      if (!yaml.has('approvers')) yaml.set('approvers', yaml.createNode([]));
      yaml.addIn(['approvers'], {
        id: 'told',
        spiffeId: 'spiffe://example.org/human/told',
        keys: [{ method: 'jws', publicKey }],
      });
      yaml.setIn(['groups', 'chat'], ['told']);
      yaml.addIn(['rules'], {
        // Use a new rule each time, because approval requests are limited per rule and workload.
        id: `tells-${randomBytes(4).toString('hex')}`,
        workloads: [PAYMENTS],
        keys: [KEY],
        operations: ['sign'],
        quorum: { approvals: 1, of: 'chat', within: '15m' },
      });
    },
    'policy.yaml',
  );
  await admin.admin('ReloadPolicy', {});
  return before;
}
