/** A real broker without child processes, whose policy requires an approval for every change that can have one. */

import { hash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { METHODS, methodsWith } from '../../../broker/base/methods.ts';
import { fromStatus } from '../../../broker/client/transport/errors.ts';
import { unaryMethod } from '../../../broker/client/unary-method.ts';
import { codec } from '../../../broker/proto/codec.ts';
import { ensureMemberKey } from '../../../broker/server/cluster/member-key.ts';
import { loadConfig } from '../../../broker/server/config/config.ts';
import { analysePolicy } from '../../../broker/server/policy/analyse-policy.ts';
import { openCore } from '../../../broker/server/wiring/broker.ts';
import type { Core } from '../../../broker/server/wiring/core.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import { Person } from '../../fakes/approvals/approval-fixture.ts';
import { MemoryDatabase } from '../../fakes/cluster/memory-journal.ts';
import { inlineVerifier } from '../../fakes/key-use/inline-verifier.ts';
import { callerOf } from '../../fakes/key-use/key-use-fixture.ts';
import { createTestPki } from '../../fakes/pki.ts';
import { id, withTenants } from '../../fakes/policy/tenant-policy.ts';
import { Hsm, MODULE } from '../../simulator/deployment/hsm.ts';
import { SimulatedWorker } from '../../simulator/deployment/token-worker.ts';

export const KEY = 'app/key';
export const CALLER = id('caller');
const SECURITY = id('security');
const CONNECTIONS = [SECURITY, CALLER];
const ORIGIN = 'example.org/lastmile';
const ANNA = new Person('anna');
const BEN = new Person('ben');

const validity = { notBefore: new Date(0), notAfter: new Date(4e12) };
const pki = await createTestPki({ trustDomain: 'example.org', ...validity });
const svid = await pki.issue({ spiffeId: id('lastmile'), ...validity });

function policyWith({
  isGoverned = true,
  hasRole = true,
  within = '1d',
  group = ['anna', 'ben'],
  rules = [],
}): Uint8Array {
  const quorum = { approvals: 1, of: 'security', within };
  const lifecycle = [{ id: 'keys', methods: methodsWith('approval'), quorum }];
  const platform = {
    approvers: [ANNA, BEN].map(({ id, key, spiffeId }) => ({ id, keys: [key], spiffeId })),
    groups: { security: group },
    roles: hasRole ? [{ id: 'operators', members: [CALLER], allow: { methods: ['Admin.*'] } }] : [],
    rules,
    ...(isGoverned && { governance: quorum, lifecycle }),
  };
  return withTenants({ platform });
}

export class GovernedBroker implements AsyncDisposable {
  readonly hsms = { a: new Hsm('a'), b: new Hsm('b') };
  core: Core;
  #router: ReturnType<Core['router']>;
  readonly #directory = mkdtempSync(join(tmpdir(), 'governed-'));

  /** Starts without any need for approval, so that a test can set the scene. */
  async start(isCluster: boolean): Promise<void> {
    const database = new MemoryDatabase();
    const startWorker = (spec, handlers) =>
      new SimulatedWorker(spec, handlers, this.hsms[spec.name], new Set(), () => false);
    const platform = {
      connectJournal: () => database.connect(),
      createTokenAdapter: (options) => createTokenAdapter({ ...options, startWorker }),
      verifier: inlineVerifier(),
      readPolicy: analysePolicy,
    };
    this.core = await openCore(loadConfig(await this.#configure(isCluster)), () => undefined, { platform });
    await this.core.announce();
    this.#router = this.core.router({ attested: () => undefined, reject: () => undefined });
    for (const [i, spiffeId] of CONNECTIONS.entries()) {
      const { peer, identity } = callerOf(spiffeId);
      const credential = { ...identity.credential, sha256: hash('sha256', spiffeId), notAfter: 4e12 };
      this.#router.opened(i + 1, { peer, identity: { ...identity, credential } });
    }
    await this.admin('CreateKey', { key: 'lastmile/log', algorithms: ['Ed25519'], tokens: ['a'] });
  }

  async #configure(isCluster: boolean): Promise<string> {
    const write = (name: string, content: string | Uint8Array) => {
      writeFileSync(join(this.#directory, name), content, { mode: 0o600 });
      return join(this.#directory, name);
    };
    const secret = { file: write('secret', 'a PIN and password that nothing reads') };
    const module = write('module.so', MODULE);
    const tokens = Object.keys(this.hsms).map((name) => {
      mkdirSync(join(this.#directory, name));
      return { name, label: name, module, directory: name, profile: 'generic', pin: secret };
    });
    const cluster = {
      name: 'governed',
      key: 'cluster.key',
      database: { hosts: ['localhost'], ca: 'bundle.pem', password: secret },
      members: [{ origin: ORIGIN, public_key: await ensureMemberKey(join(this.#directory, 'cluster.key')) }],
    };
    const configuration = {
      version: 1,
      profile: 'development',
      trust_domain: 'example.org',
      trust_bundle: write('bundle.pem', pki.rootPem),
      broker: {
        certificate: write('broker.pem', svid.certificatePem),
        key: write('broker.key', svid.keyPem),
      },
      administrators: [SECURITY],
      policy: write('policy.yaml', policyWith({ isGoverned: false })),
      state: 'state',
      audit: { directory: 'audit', origin: ORIGIN },
      tokens,
      ...(isCluster && { cluster }),
    };
    return write('lastmile.yaml', JSON.stringify(configuration));
  }

  admin(name: string, fields: object = {}, caller = SECURITY): Promise<object> {
    const { path, request, response } = unaryMethod('Admin', name);
    const call = {
      connection: CONNECTIONS.indexOf(caller) + 1,
      method: METHODS.find((one) => one.path === path).number,
      payload: request.encode({ key: KEY, reason: 'CHG-1', ...fields }),
      deadline: performance.now() + 120_000,
    };
    return new Promise((resolve, reject) => {
      this.#router.handle(call, {
        ok: (bytes) => resolve(response.decode(Buffer.from(bytes))),
        fail: (_code, _message, status) =>
          reject(fromStatus(codec('google.rpc.Status').decode(Buffer.from(status)))),
      });
    });
  }

  async approve(approval: string, person = ANNA): Promise<void> {
    const { approvals } = this.core;
    const { document } = await approvals.get(approval, { approver: person.id });
    await approvals.approve(approval, person.id, await person.sign(document), person.voter);
  }

  async reject(approval: string): Promise<void> {
    await this.core.approvals.reject(approval, 'not this one', BEN.voter).catch((error) => {
      // A cluster cannot tell whether a reserved use has run, so it records the rejection but reports an error.
      if (!error.message.includes('has not reached a token yet is cancelled')) throw error;
    });
  }

  async setPolicy(terms: Parameters<typeof policyWith>[0]): Promise<void> {
    const { policy, cluster } = this.core;
    const content = policyWith(terms);
    if (policy.current.hash === `sha256:${hash('sha256', content)}`) return;
    if (policy.current.governance === undefined && cluster === undefined) {
      writeFileSync(join(this.#directory, 'policy.yaml'), content);
      await this.admin('ReloadPolicy');
      return;
    }
    const { policyHash, approval } = await this.admin('ProposePolicy', { content, atOnce: true });
    if (approval !== '') await this.approve(approval, BEN);
    await this.admin('ActivatePolicy', { policyHash, atOnce: true });
  }

  /** Does what a reload of lastmile.yaml does. */
  async setOtherAdministrators(others: readonly string[]): Promise<void> {
    (await this.core.policy.prepareAdministrators([SECURITY, ...others])).commit();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#router?.close();
    await this.core?.close();
    rmSync(this.#directory, { recursive: true });
  }
}
