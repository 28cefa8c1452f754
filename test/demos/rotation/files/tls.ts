/** Replaces every listener's certificate under load, and adds and removes a CA in the trust bundle. */

import { equal, ok, rejects } from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from 'node:tls';
import type { ControlClient } from '../../../../broker/client/control-client.ts';
import { createDevelopmentCa, type PemPair } from '../../../../broker/server/ca/pki.ts';
import type { RunningInstance } from '../../../fakes/instance/instance.ts';
import { issueSvid, PAYMENTS, readProfile } from '../../../fakes/instance/instance-clients.ts';
import { editYaml, putFile, reload } from '../../../fakes/instance-config.ts';
import type { Table } from '../table.ts';

const CERTIFIED = [['broker'], ['listen', 'pages'], ['listen', 'publication']];

export async function replaceTlsFiles(
  instance: RunningInstance,
  admin: ControlClient,
  table: Table,
): Promise<void> {
  const ca = readFileSync(join(instance.directory, 'pki/ca.crt'), 'utf8');
  const as = ({ certificatePem: cert, keyPem: key }: PemPair) => ({
    host: '127.0.0.1',
    servername: 'localhost',
    ca,
    cert,
    key,
  });
  const open = (who: PemPair) =>
    answered(connectHttp2(`https://127.0.0.1:${instance.workloadsPort}`, as(who)));
  const otherCa = await createDevelopmentCa('example.org', Date.now());
  const stays = await issueSvid(instance, 'stays', { spiffeId: PAYMENTS });
  const leaves = await issueSvid(instance, 'leaves', { spiffeId: PAYMENTS }, { ca: otherCa });
  const issue = () =>
    issueSvid(instance, 'next', {
      spiffeId: readProfile(instance, 'payments').brokerId,
      dnsNames: ['localhost'],
    });
  const allShow = async ({ certificatePem }: PemPair): Promise<boolean> => {
    let others = 0;
    for (const port of [
      instance.workloadsPort,
      instance.controlPort,
      instance.pagesPort!,
      instance.publicationPort!,
    ])
      await table.count('handshakes while certificates change', async () => {
        const socket = connect({ ...as(stays), port, ALPNProtocols: ['h2', 'http/1.1'] });
        await once(socket, 'secureConnect');
        if (!socket.getPeerX509Certificate()?.raw.equals(new X509Certificate(certificatePem).raw)) others++;
        socket.destroy();
        return true;
      });
    return others === 0;
  };

  const untouched = await open(stays);
  await rejects(open(leaves));
  // Switch to new paths with an explicit reload.
  const first = await issue();
  await putFile(instance, 'pki/bundle.crt', ca + otherCa.certificatePem);
  const before = await editYaml(instance, (yaml) => {
    yaml.set('trust_bundle', 'pki/bundle.crt');
    for (const listener of CERTIFIED) {
      yaml.setIn([...listener, 'certificate'], 'pki/next.crt');
      yaml.setIn([...listener, 'key'], 'pki/next.key');
    }
  });
  await reload(admin);
  ok(await allShow(first), 'the old certificate is shown after the reload');

  // Overwrite the files without a reload.
  let distrusted = await open(leaves);
  const second = await issue();
  for (const limit = AbortSignal.timeout(30_000); !(await allShow(second)); limit.throwIfAborted())
    await pause(20);
  await answered(distrusted);
  await putFile(instance, 'pki/bundle.crt', ca);
  await rejects(async () => {
    for (const limit = AbortSignal.timeout(30_000); !limit.aborted; await pause(20))
      await answered(distrusted);
  });

  // Overwrite and reload, then restore the old paths. The distrusted connection must be closed when the reload returns.
  await putFile(instance, 'pki/bundle.crt', ca + otherCa.certificatePem);
  const third = await issue();
  await reload(admin);
  ok(await allShow(third), 'the old certificate is shown after the reload');
  distrusted = await open(leaves);
  await putFile(instance, 'lastmile.yaml', before);
  await reload(admin);
  await rejects(answered(distrusted));
  await rejects(open(leaves));
  (await answered(untouched)).close();
}

/** Makes a call on this exact connection. A gRPC client would silently reconnect. */
async function answered(session: ClientHttp2Session): Promise<ClientHttp2Session> {
  const code = await new Promise((resolve, reject) => {
    session.removeAllListeners('error').on('error', reject);
    session
      .request({
        ':method': 'POST',
        ':path': '/lastmile.v1.KeyUse/ListKeys',
        'content-type': 'application/grpc',
        te: 'trailers',
      })
      .on('trailers', (trailers) => resolve(trailers['grpc-status']))
      .on('error', reject)
      .on('close', () => reject(new Error('no answer')))
      .resume()
      .end(Buffer.alloc(5));
  });
  equal(code, '0');
  return session;
}
