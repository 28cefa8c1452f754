import { chmodSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { egressAlarms } from '../../../broker/api/egress/parent/egress-alarms.ts';
import { createDevelopmentCa, issueX509Svid } from '../../../broker/server/ca/pki.ts';
import { parseConfig } from '../../../broker/server/config/config.ts';
import { EgressReloader, loadEgressCode } from '../../../broker/server/reload/egress-reloader.ts';
import { roleUsers, treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import { FakeLog } from '../../fakes/audit/fake-log.ts';
import { SMALLEST_CONFIG } from '../../fakes/instance/smallest-config.ts';
import { expectRemedy } from '../../fakes/monitoring/alarms.ts';
import { isSignedWith, type Receiver, startReceiver } from './receiver.ts';

const [OLD, NEW] = ['the old secret, of 24 bytes and more', 'the new secret, of 24 bytes and more'];
const directory = mkdtempSync(join(tmpdir(), 'lastmile-courier-'));
const audit = new FakeLog();
let receiver: Receiver;
let egressReloader: EgressReloader;
let roots: string;
let count = 0;

/** Repoints a symlink, as a kubelet does, to a new file that the running egress process may not read. */
function put(name: string, text: string): void {
  const target = join(directory, `${name}.${++count}`);
  writeFileSync(target, text, { mode: 0o600 });
  symlinkSync(target, join(directory, 'link'));
  renameSync(join(directory, 'link'), join(directory, name));
}

function configOf(secret: string) {
  const text = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]
courier: { destinations: [{ name: chat, webhook: { url: "${receiver.url}", secret: { file: ${secret} }, ca: roots } }] }`;
  return parseConfig(Buffer.from(text), { file: join(directory, 'lastmile.yaml') });
}

/** Sends a notification and returns the secrets that signed it. */
async function told(): Promise<readonly string[]> {
  const id = `notice-${++count}`;
  await egressReloader.egress!.enqueueNotification({
    id,
    type: 'approval.opened',
    timestamp: new Date().toISOString(),
    data: {},
  });
  const find = () => receiver.received.find(({ notice }) => notice.id === id);
  await receiver.until(() => find() !== undefined);
  return [OLD, NEW].filter((secret) => isSignedWith(secret, find()!));
}

beforeAll(async () => {
  const ca = await createDevelopmentCa('example.org', Date.now());
  const own = await issueX509Svid(
    ca,
    { spiffeId: 'spiffe://example.org/chat', dnsNames: ['localhost'] },
    Date.now(),
  );
  receiver = await startReceiver({ tls: { cert: own.certificatePem, key: own.keyPem } });
  roots = ca.certificatePem;
  put('roots', (await createDevelopmentCa('example.org', Date.now())).certificatePem);
  put('secret', OLD);
  await loadEgressCode();
  egressReloader = new EgressReloader(configOf('secret'), {
    queueDirectory: join(directory, 'queue'),
    user: roleUsers().courier,
    root: treeRoot(),
    log: () => undefined,
  });
  await egressReloader.startWatching(audit);
});
afterAll(async () => {
  await egressReloader.close();
  await receiver.stop();
  rmSync(directory, { recursive: true });
});

it("delivers queued notifications once the receiver's root CA is added", async () => {
  const waiting = told();
  await vi.waitFor(() => expect(egressReloader.egress!.status().failing).toHaveLength(1), 20_000);
  await expectRemedy(
    'notifications-failing',
    () => egressAlarms(egressReloader.egress.status()),
    async () => {
      put('roots', roots);
      expect(await waiting).toEqual([OLD]);
      await vi.waitFor(() => expect(egressReloader.egress.status().queued).toBe(0), 20_000);
    },
  );
  expect(audit.entries).toMatchObject([
    { operation: 'renew-courier', detail: { files: [join(directory, 'roots')] } },
  ]);
});

it('rejects an invalid webhook CA or secret file on reload, and keeps delivering with the previous files', async () => {
  const expectRefused = async (why: string) => {
    await egressReloader.poll();
    expect([egressReloader.refusals(), await told()]).toEqual([[expect.stringContaining(why)], [OLD]]);
  };
  put('roots', roots.slice(0, 200));
  await expectRefused('not a file of PEM certificates');
  put('secret', 'short');
  put('roots', roots);
  await expectRefused('less than 24 bytes');
  put('secret', NEW);
  chmodSync(join(directory, 'secret'), 0o644);
  await expectRefused('chmod 600');
  await expect(egressReloader.prepare(configOf('missing'))).rejects.toThrow('missing ENOENT');
});

it('signs webhooks with both the old and new secret during a secret rotation, and loses or duplicates no notification', async () => {
  await expectRemedy(
    'egress-files-rejected',
    () => egressReloader.alarms(),
    async () => {
      put('secret', `${OLD}\n${NEW}\n`);
      for (let signed = [OLD] as readonly string[]; signed.length < 2; signed = await told())
        expect(signed).toEqual([OLD]);
    },
  );
  expect(egressReloader.refusals()).toEqual([]);
  put('other', NEW);
  await (await egressReloader.prepare(configOf('other')))!.commit();
  expect(await told()).toEqual([NEW]);
  expect(new Set(receiver.received.map(({ notice }) => notice.id)).size).toBe(receiver.received.length);
});
