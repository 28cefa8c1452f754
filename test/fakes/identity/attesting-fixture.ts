/** The router with attestation and key use, as a gateway calls it. The tokens, audit log and verifier are in memory. */

import { createPrivateKey, hash, type KeyObject, randomUUID } from 'node:crypto';
import { operatorHandlers } from '../../../broker/api/operator-service.ts';
import { Router } from '../../../broker/api/wire/router.ts';
import { keyUseHandlers } from '../../../broker/api/workload/key-use-service.ts';
import { EvidenceStore } from '../../../broker/audit/write/evidence-store.ts';
import { METHODS, type Method } from '../../../broker/base/methods.ts';
import { unaryProof } from '../../../broker/client/proof/make-proof.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import type { Caller, ConnectedPeer } from '../../../broker/identity/caller.ts';
import { asUnauthenticatedPeer } from '../../../broker/identity/credential/holder.ts';
import { ProofVerifier } from '../../../broker/identity/proof/proofs.ts';
import type { Appraisal } from '../../../broker/identity/verifier/appraiser.ts';
import { HardwareAppraiser } from '../../../broker/identity/verifier/parent/hardware-appraiser.ts';
import { StatementAppraiser } from '../../../broker/identity/verifier/parent/statement-appraiser.ts';
import { trustBundleFromPem } from '../../../broker/identity/x509/trust-bundle.ts';
import { verifyX509Svid } from '../../../broker/identity/x509/x509-svid.ts';
import { codec } from '../../../broker/proto/codec.ts';
import { attestSigningInput, signWithKey } from '../../../broker/proto/key-signature.ts';
import { addressCheck } from '../../../broker/server/wiring/anomalies.ts';
import { type AttestationComponents, openAttestation } from '../../../broker/server/wiring/attestation.ts';
import type { StateStore } from '../../../broker/state/sqlite/database.ts';
import { parseSpiffeId } from '../../../policy/names/spiffe-id.ts';
import { FakeStorage } from '../audit/fake-storage.ts';
import { API, KeyUseFixture } from '../key-use/key-use-fixture.ts';
import { operatorServicesOf } from '../key-use/operator-services.ts';
import { scheduleClock } from '../key-use/schedule-clock.ts';
import { createTestPki, type IssueOptions } from '../pki.ts';

const BROKER = 'spiffe://example.org/lastmile/broker';
const pki = await createTestPki({ trustDomain: 'example.org' });

export interface Party {
  readonly connection: number;
  readonly connected: ConnectedPeer;
  readonly key: KeyObject;
}

interface Token {
  readonly kind: string;
  readonly content: Buffer;
  readonly digest: string;
}

/** On success, `reason` is `OK` and the response's fields are set. */
interface Answer {
  readonly reason: string;
  readonly credential: string;
  readonly challenge: Buffer;
  readonly expiresInMs: number;
  readonly identity: { readonly credentialSha256: string };
  readonly sealedPlaintext: string;
  readonly metadata?: Readonly<Record<string, string>>;
}

export class AttestingFixture extends KeyUseFixture {
  /** The time that the clock had reached before it was set back. */
  expiredUntil = 0;
  readonly settings = { credentialLifetimeMs: 600_000, selfSigned: true };
  readonly tls = { bundles: [trustBundleFromPem('example.org', pki.rootPem)] };
  readonly storage = new FakeStorage();
  /** Issuers that the verifier no longer trusts. */
  readonly removed = new Set<string>();
  /** The connection notifications sent to gateways. */
  readonly told: string[] = [];
  /** The operation, workload and peer of each request that only its address stopped. */
  readonly wrongNetworks: string[] = [];
  /** Has no sources. Replace it before `start` to accept hardware evidence. */
  hardware = new HardwareAppraiser({} as HardwareAppraiser['verifiers']);
  attesting!: AttestationComponents;
  #router!: Router;
  readonly #minted = new Map<string, Appraisal>();
  readonly #connections: ConnectedPeer[] = [];

  /** Starts a broker on this state, keeping existing connections. */
  start(store: StateStore = this.store): this {
    const current = () => this.policy;
    const policy = {
      get current() {
        return current();
      },
    };
    const report = ({ identity, peer }: Caller, operation: string) =>
      this.wrongNetworks.push(`${operation} ${identity.spiffeId.id} ${peer}`);
    const enforcement = { clock: scheduleClock() };
    this.attesting = openAttestation({
      statements: new StatementAppraiser(undefined as never),
      settings: () => this.settings,
      appraiser: {
        appraise: async ({ content }) =>
          this.#minted.get(String(Buffer.from(content))) ??
          Promise.reject(new Failure('EVIDENCE_UNTRUSTED', 'not minted here')),
        isTrusted: (signer) =>
          !this.removed.has(signer) && [...this.#minted.values()].some((one) => one.signer === signer),
      },
      hardware: this.hardware,
      tls: this.tls,
      policy,
      stopsAtAddress: addressCheck({ policy, enforcement, wrongNetworks: { report } } as never),
      callerValidator: this.keyUse.callerValidator,
      freezes: this.freezes,
      store,
      audit: this.log,
      evidence: new EvidenceStore(this.storage, this.log),
      generation: () => 7,
      clock: { ...scheduleClock(), staysExpired: (expiresAt) => expiresAt <= this.expiredUntil },
    });
    this.#router = new Router({
      keyUse: {
        GetTrail: () => Promise.reject(new Error('not asked here')),
        ...keyUseHandlers(this.keyUse, {
          origin: this.log.origin,
          getEntry: async () => Buffer.from(JSON.stringify(this.log.uses.at(-1))),
          getReceipt: async () => 'of the last use',
        }),
      },
      attestation: this.attesting.handlers,
      credentials: this.attesting.credentials,
      prove: new ProofVerifier(() => BROKER).prove,
      operators: operatorHandlers(operatorServicesOf(this)),
      audit: this.log,
      onAuthenticated: (connection, spiffeId) => this.told.push(`${connection} is ${spiffeId}`),
      onOverQuota: (connection) => this.told.push(`close ${connection}`),
      onInternalError: (_method, error) => this.told.push(String(error)),
      notServing: () => [],
    });
    for (const [connection, connected] of this.#connections.entries())
      this.#router.opened(connection, connected);
    return this;
  }

  /** Connects with an X.509-SVID, or with a self-signed certificate if no SPIFFE ID is given. */
  async connect(options: IssueOptions = {}, peer = '192.0.2.1:4711'): Promise<Party> {
    const selfSigned = options.spiffeId === undefined;
    const { chain, keyPem } = await pki.issue({ spiffeId: API, selfSigned, ...options });
    const connected = selfSigned
      ? asUnauthenticatedPeer({ chain, peer })!
      : { identity: verifyX509Svid(chain, this.tls.bundles, Date.now()), peer, certificate: chain[0] };
    const connection = this.#connections.push(connected) - 1;
    this.#router.opened(connection, connected);
    return { connection, connected, key: createPrivateKey(keyPem) };
  }

  /** A bearer token that the verifier accepts. */
  mint(
    spiffeId = API,
    {
      issuer = 'github',
      isBearer = true,
      keptBytes = Buffer.from(randomUUID()),
      ...more
    }: Partial<Appraisal> & { issuer?: string; isBearer?: boolean } = {},
  ): Token {
    const digest = hash('sha256', keptBytes);
    const content = Buffer.from(`${keptBytes}.the-signature`);
    this.#minted.set(String(content), {
      spiffeId: parseSpiffeId(spiffeId),
      evidence: {
        kind: 'oidc',
        strength: 'observed',
        issuer,
        sub: 'job',
        claims: { run_id: '4711' },
        issuedAt: Date.now(),
        isBearer,
        digest,
      },
      expiresAt: Date.now() + 300_000,
      keptBytes,
      priorActors: [],
      signer: issuer,
      ...more,
    });
    return { kind: 'oidc', content, digest };
  }

  /** @param altered fields that a gateway changes after the workload has signed */
  async attest(
    party: Party,
    evidence: readonly Token[],
    more: { subjectToken?: Token; bindToKey?: boolean; challenge?: Buffer } = {},
    altered: object = {},
  ): Promise<Answer> {
    const first = await this.call(party, 'GetChallenge');
    if (first.reason !== 'OK') return first;
    const request = { challenge: first.challenge, evidence, bindToKey: false, ...more };
    const keySignature = signWithKey(party.key, attestSigningInput(request));
    return this.call(party, 'Attest', { ...request, keySignature, ...altered });
  }

  /** @param shown `provenWith` is the private key for a request proof, and `seal` is the proof's claim of that name */
  async call(
    party: Party,
    name: string,
    request?: object,
    shown: { credential?: string | undefined; provenWith?: KeyObject; seal?: object } = {},
  ): Promise<Answer> {
    const { credential, provenWith: key, seal } = shown;
    const method = METHODS.find((one) => one.name === name)!;
    const payload = request
      ? codec<object, object>(`lastmile.v1.${name}Request`).encode(request)
      : Buffer.of();
    const send = (nonce?: string) => {
      const proving = { htu: BROKER + method.path, credential, nonce, now: Date.now() };
      const proof = key && unaryProof({ ...proving, key }, payload, seal);
      return this.#send(party, method, payload, { credential, proof });
    };
    const first = await send();
    const nonce = first.metadata?.['nonce'];
    return nonce === undefined ? first : send(nonce);
  }

  #send(
    { connection }: Party,
    { name, number: method }: Method,
    payload: Buffer,
    shown: { credential: string | undefined; proof: string | undefined },
  ): Promise<Answer> {
    return new Promise((resolve) =>
      this.#router.handle(
        {
          connection,
          method,
          deadline: performance.now() + 30_000,
          payload,
          credential: shown.credential,
          proof: shown.proof,
        },
        {
          ok: (bytes) =>
            resolve({ ...codec<object, Answer>(`lastmile.v1.${name}Response`).decode(bytes), reason: 'OK' }),
          fail: (_code, _message, bytes) => {
            const { details } = codec<object, { details: { value: Uint8Array }[] }>(
              'google.rpc.Status',
            ).decode(bytes);
            resolve(codec<object, Answer>('google.rpc.ErrorInfo').decode(details[0]!.value));
          },
        },
      ),
    );
  }
}
