/** Configures an etcd and a kube-apiserver on loopback, and clients for both. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { freePort } from '../fakes/network/free-port.ts';
import { condaBin } from './conda.ts';

export type ControlPlane = Awaited<ReturnType<typeof configureControlPlane>>;

/** Writes the files into `cwd`, where the caller starts both servers. A second API server passes `sharedEtcd`. */
export async function configureControlPlane(cwd: string, sharedEtcd?: string) {
  const bin = await condaBin('kubernetes-server=1.34.3', 'kubernetes-client=1.34.3', 'etcd=3.4.16');
  const [port, token] = [await freePort(), randomBytes(16).toString('hex')];
  const etcd = sharedEtcd ?? `http://127.0.0.1:${await freePort()}`;
  const peer = `http://127.0.0.1:${await freePort()}`;
  const cluster = { server: `https://127.0.0.1:${port}`, 'certificate-authority': 'certs/apiserver.crt' };
  const kubeconfig = {
    clusters: [{ name: 'test', cluster }],
    users: [{ name: 'test', user: { token } }],
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
    'current-context': 'test',
  };
  writeFileSync(join(cwd, 'kubeconfig'), JSON.stringify(kubeconfig));
  writeFileSync(join(cwd, 'tokens.csv'), `${token},admin,1,system:masters\n`);

  async function api(path: string, body?: object) {
    const call = request(`${cluster.server}${path}`, {
      method: body ? 'POST' : 'GET',
      ca: readFileSync(join(cwd, 'certs/apiserver.crt')),
      headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
    });
    const [response] = await once(call.end(JSON.stringify(body)), 'response');
    const content = await text(response);
    if (response.statusCode >= 300) throw new Error(`${path}: ${content}`);
    return content.startsWith('{') ? JSON.parse(content) : content;
  }

  return {
    bin,
    env: { ETCDCTL_ENDPOINTS: etcd, KUBECONFIG: join(cwd, 'kubeconfig') },
    etcdCommand: `etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls ${etcd} --advertise-client-urls ${etcd} --listen-peer-urls ${peer} --initial-advertise-peer-urls ${peer} --initial-cluster default=${peer}`,
    apiserverFlags: `--etcd-servers ${etcd} --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port ${port} --endpoint-reconciler-type none --cert-dir certs --token-auth-file tokens.csv --service-cluster-ip-range 10.0.0.0/24`,
    api,
    isReady: () => Promise.all([api('/readyz'), api('/api/v1/namespaces/default')]).catch(() => false),
  };
}
