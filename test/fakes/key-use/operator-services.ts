import { type OperatorServices, operatorHandlers } from '../../../broker/api/operator-service.ts';
import type { Caller } from '../../../broker/identity/caller.ts';
import { outstandingIn } from '../../../broker/keys/destruction/data-loss.ts';
import { KeyLifecycle } from '../../../broker/keys/lifecycle/key-lifecycle.ts';
import { Retirement } from '../../../broker/keys/retirement/retirement.ts';
import { acceptToken } from '../../../broker/keys/tokens/accept-token.ts';
import type { Call } from '../../../broker/keyuse/idempotency/call.ts';
import { codec } from '../../../broker/proto/codec.ts';
import { logEvidenceOf, standaloneUses } from '../audit/log-evidence.ts';
import { callerOf, callFor, type KeyUseFixture } from './key-use-fixture.ts';
import { scheduleClock } from './schedule-clock.ts';

/** The operator that policies of these tests name. */
export const ALICE = 'spiffe://example.org/human/alice';

/** Lets her do everything. */
export const OPERATORS_POLICY = `
version: 1
roles:
  - id: operators
    members: ["${ALICE}"]
    allow: { methods: [Admin.*, Audit.*] }
`;

const NO_ROTATIONS: OperatorServices['rotations'] = {
  list: () => [],
  activationBlocker: () => undefined,
  begin: () => Promise.reject(new Error('not asked here')),
  pause: () => Promise.reject(new Error('not asked here')),
  rollBack: () => Promise.reject(new Error('not asked here')),
  scheduleOf: () => ({
    policyEntry: '',
    every: '',
    afterUses: 0,
    windows: '',
    dueAt: '',
    awaitsRotation: false,
  }),
  replaceLost: async () => undefined,
};

const NO_DESTRUCTIONS: Omit<OperatorServices['destructions'], 'dependentsOf'> = {
  list: () => [],
  check: () => Promise.reject(new Error('not asked here')),
  begin: () => Promise.reject(new Error('not asked here')),
};

/** Operator services over a fixture's tokens and audit log. A test that needs `policies` must supply them. */
export function operatorServicesOf(
  fixture: KeyUseFixture,
  others: Partial<OperatorServices> = {},
): OperatorServices {
  const { log: audit, ...parts } = fixture;
  const named = (name: string) => fixture.tokens.find((token) => token.name === name)!;
  const sources = { ...logEvidenceOf({ catalog: fixture.catalog, reader: audit, ...others }), ...others };
  return {
    ...parts,
    keyUse: fixture.keyUse,
    policy: () => fixture.policy,
    lifecycle: new KeyLifecycle(fixture.catalog, fixture.keys),
    rotations: NO_ROTATIONS,
    administrators: () => [],
    otherOrigins: () => [],
    otherAddresses: () => [],
    formerMembers: undefined,
    hasUnsent: () => false,
    alarms: () => [],
    securitySettings: () => ({}),
    grantedApprovals: () => [],
    trustDomains: () => ['example.org'],
    evidenceSources: () => [
      { kind: 'oidc', issuer: 'github', strength: 'observed', claims: ['ref'], isForSubjects: false },
      {
        kind: 'tpm',
        issuer: 'fleet',
        strength: 'hardware-signed',
        claims: ['ek', 'pcr7'],
        isForSubjects: false,
      },
    ],
    evidence: { read: () => Promise.reject(new Error('not asked here')) },
    publishedAt: () => '',
    peoplePrefix: () => undefined,
    typedKeys: fixture.typedKeys,
    destructions: {
      ...NO_DESTRUCTIONS,
      dependentsOf: (version, signal) => outstandingIn(sources, version, [], signal),
    },
    sharedUses: sources.sharedUses,
    retirement: new Retirement({
      ...parts,
      sharedUses: standaloneUses(),
      reader: { versionUses: async () => [] },
      lastCertificateExpiry: () => 0,
      clock: { now: Date.now, earliestNow: Date.now },
    }),
    encryptionsReserved: async () => 0,
    audit,
    heads: { commit: async () => undefined, history: { readSnapshot: async () => Buffer.from('snapshot') } },
    reader: audit as unknown as OperatorServices['reader'],
    generation: () => 7,
    logKeyName: 'lastmile/log',
    verifierKeys: () => [],
    status: async () => ({}),
    unblockToken: async () => undefined,
    acceptToken: (name, serial) => acceptToken(fixture.tokens, name, serial),
    drainToken: async (name, check) => {
      check();
      named(name).drain();
      return named(name).inFlight;
    },
    undrainToken: async (name) => named(name).undrain(),
    marks: fixture.pool.marks,
    fitness: fixture.pool.fitness,
    tokenLoad: (token) => fixture.pool.load(token),
    workers: () => {
      throw new Error('not asked here');
    },
    exported: () => {
      throw new Error('not asked here');
    },
    plans: () => {
      throw new Error('not asked here');
    },
    configuration: () => {
      throw new Error('not asked here');
    },
    policies: () => {
      throw new Error('not asked here');
    },
    clock: { ...scheduleClock(() => Date.now()), accept: () => undefined },
    ...others,
  };
}

/** Encodes, handles and decodes a `lastmile.v1.Admin` call. The default caller is `ALICE`. */
export async function callAdmin(
  services: OperatorServices,
  method: string,
  request: object,
  { caller = callerOf(ALICE), call = callFor() }: { caller?: Caller; call?: Call } = {},
): Promise<object> {
  const handler = operatorHandlers(services).get(`/lastmile.v1.Admin/${method}`)!;
  const bytes = codec<object, object>(`lastmile.v1.${method}Request`).encode(request);
  return codec<object, object>(`lastmile.v1.${method}Response`).decode(await handler(caller, call, bytes));
}
