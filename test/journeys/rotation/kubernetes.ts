/** A kube-apiserver that encrypts Secrets and signs service account tokens. */

import { delimiter } from 'node:path';
import { decodeProtectedHeader } from 'jose';
import { expect } from 'vitest';
import { type ControlPlane, configureControlPlane } from '../../counterparts/control-plane.ts';
import { eventually, spiffeId } from '../harness/site.ts';
import { Consumer, ENCRYPTION, type Program, SIGNING } from './consumer.ts';
import { send } from './http.ts';

const NAMESPACE = '/api/v1/namespaces/default';

export class KubeApiserver extends Consumer {
  readonly creates = { secrets: ENCRYPTION, tokens: SIGNING };
  override readonly page = 'kubernetes';
  override readonly pauseMs = 1500;
  #plane!: ControlPlane;
  #command = '';
  #server: Program | undefined;
  readonly #signers = new Map<string | undefined, number>();

  override async configure() {
    const [secrets, tokens] = this.keys;
    await this.site.addWorkload(this.name, ['encrypt', 'decrypt'], { keys: [secrets] });
    this.site.editPolicy((policy) => {
      const jwt = {
        finishedPayload: true,
        audiences: ['https://kubernetes.default.svc'],
        maxLifetime: '24h',
      };
      const workloads = [spiffeId(this.name)];
      policy.rules.push({ id: 'tokens', workloads, keys: [tokens], operations: ['sign-jwt'], jwt });
    });
    this.addKeySettings();
    this.#plane = await configureControlPlane(this.path(''));
  }

  async start() {
    this.env['PATH'] = [this.#plane.bin, this.env['PATH']].join(delimiter);
    Object.assign(this.fill, {
      'cluster/': `${this.name}/`,
      '--as apiserver': `--as ${this.name}`,
      '/run/lastmile/': this.path(''),
      '/etc/kubernetes/': this.path(''),
      'name: lastmile,': 'name: lastmile, timeout: 60s,',
    });
    const guide = this.guide();
    this.launch(this.#plane.etcdCommand, 'SIGKILL');
    await this.listen(guide.take('Start the agent'));
    this.write('encryption.yaml', guide.take('Start the agent'));
    this.#command = `${guide.take('Start the agent')} ${this.#plane.apiserverFlags}`;
    await this.restart(true);
    await this.#plane.api(`${NAMESPACE}/serviceaccounts`, { metadata: { name: 'app' } });
  }

  override async restart(fully: boolean) {
    if (this.#server) await eventually(() => this.#plane.api('/healthz/kms-providers'));
    if (!fully) return;
    await this.#server?.stop();
    this.#server = this.launch(this.#command, 'SIGKILL');
    await this.#server.until(this.#plane.isReady);
  }

  async request(name: string) {
    const { api } = this.#plane;
    // This makes kube-apiserver see a new key sooner than its poll each minute. By KMS v2's design, the check itself
    // fails once if the key changes between its Status and Encrypt calls.
    await api('/healthz/kms-providers').catch(() => undefined);
    const spec = { expirationSeconds: 7200 };
    const { token } = (await api(`${NAMESPACE}/serviceaccounts/app/token`, { spec })).status;
    await api(`${NAMESPACE}/secrets`, { metadata: { name }, stringData: { value: name } });
    const readBack = async () => {
      const { status } = await api('/apis/authentication.k8s.io/v1/tokenreviews', { spec: { token } });
      expect(status.authenticated, status.error).toBe(true);
      expect((await api(`${NAMESPACE}/secrets/${name}`)).data).toEqual({ value: btoa(name) });
    };
    await readBack();
    return { versions: [await this.#storedVersion(name), await this.#signerOf(token)], readBack };
  }

  async #storedVersion(name: string): Promise<number> {
    const key = btoa(`/registry/secrets/default/${name}`);
    const { content } = await send(`${this.#plane.env.ETCDCTL_ENDPOINTS}/v3/kv/range`, {}, { key });
    return Number(/\/secrets@(\d)/.exec(atob(JSON.parse(content).kvs[0].value))![1]);
  }

  async #signerOf(token: string): Promise<number> {
    const { kid } = decodeProtectedHeader(token);
    if (!this.#signers.has(kid))
      for (const each of await this.site.as('operator').json('keys list'))
        this.#signers.set(each.kid, each.version);
    return this.#signers.get(kid)!;
  }
}
