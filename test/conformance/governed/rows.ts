/** One row for each governed change. */

import { generateKeyPairSync } from 'node:crypto';
import { AutomaticDestruction } from '../../../broker/api/control/keys/automatic-destruction.ts';
import { acceptedGapsIn } from '../../../broker/audit/query/accepted-gaps.ts';
import { publicKeyText } from '../../../broker/server/cluster/member-key.ts';
import { ActivationChain } from '../../../broker/server/policy/cluster/chain.ts';
import { PolicyHistory } from '../../../broker/server/policy/history.ts';
import type { Core } from '../../../broker/server/wiring/core.ts';
import { GapRows } from '../../../broker/state/tables/gap-rows.ts';
import { file } from '../../fakes/approvals/quorum-policy.ts';
import { ruleOf } from '../../fakes/policy/tenant-policy.ts';
import { type GovernedBroker, KEY } from './governed-broker.ts';

/** An asynchronous method, and which of its calls to delay. */
export type Wait = readonly [owner: object, method: string, matches?: (...args: unknown[]) => boolean];

export interface Row {
  /** The product file that requests the approval. */
  readonly source: string;
  /** By default a row runs only on a standalone broker, because a cluster runs the same code. */
  readonly on?: readonly ('standalone' | 'cluster')[];
  /** Sets the scene, and returns the request. */
  readonly prepare: (broker: GovernedBroker) => Promise<object> | object;
  /** Replaces the RPC for a change that has no caller. */
  readonly run?: (core: Core) => Promise<unknown>;
  /** A wait after the approval has been reserved and rechecked once. */
  readonly lastWait?: (core: Core) => Wait;
  readonly isMade: (core: Core) => Promise<boolean> | boolean;
}

const BOTH = ['standalone', 'cluster'] as const;
const MEMBER = { origin: 'other', publicKey: publicKeyText(generateKeyPairSync('ed25519').privateKey) };

const hasState = (version: number, state: string) => (core: Core) =>
  core.catalog.find(KEY, version)?.state === state;
const isRotating = ({ rotations }: Core) => rotations.list().length > 0;
const hasRule = ({ policy }: Core) => policy.current.ruleCount > 0;
const selfTest = ({ keys, cluster }: Core): Wait => [keys, cluster ? 'examine' : 'adopt'];
const rotationQueue = ({ rotations }: Core): Wait => [rotations, 'begin'];

function policyCommit({ cluster }: Core): Wait {
  if (cluster === undefined) return [PolicyHistory.prototype, 'keep'];
  return [ActivationChain.prototype, 'rejectionReason', (active, next) => active.hash !== next.hash];
}

/** Returns a `prepare` that creates the key, and then calls each method on the given version. */
function afterSteps(request: object, ...steps: [method: string, version?: number][]) {
  return async (broker: GovernedBroker) => {
    await broker.admin('CreateKey', { algorithms: ['A256GCM'] });
    for (const [method, version] of steps) await broker.admin(method, { version });
    return request;
  };
}

const SUPERSEDE = [['PrepareKeyVersion'], ['ActivateKeyVersion', 2], ['DeactivateKeyVersion', 1]];

async function loseVersion(broker: GovernedBroker): Promise<object> {
  const { catalog, keys, store } = broker.core;
  await afterSteps({}, ['PrepareKeyVersion'])(broker);
  keys.forget(catalog.find(KEY, 2));
  for (const table of ['token_object', 'key_version'])
    store.sql(`DELETE FROM ${table} WHERE version = 2`).run();
  await catalog.reload();
  return { objects: (await broker.admin('ListUnknownVersions', { keys: [KEY] })).objects };
}

export const ROWS: Record<string, Row> = {
  CreateKey: {
    source: 'key-service.ts',
    on: BOTH,
    prepare: () => ({ algorithms: ['ES256'], tokens: ['a'] }),
    lastWait: selfTest,
    isMade: hasState(1, 'active'),
  },
  ImportKey: {
    source: 'key-service.ts',
    async prepare({ hsms }) {
      const spec = { type: 'ec', curve: 'P-256' };
      await hsms.a.device.administration.generate({ ckaId: '0a', label: 'old', spec, purpose: 'sign' });
      return { algorithms: ['ES256'], token: 'a', ckaId: '0a' };
    },
    lastWait: selfTest,
    isMade: hasState(1, 'active'),
  },
  AdoptUnknownVersions: {
    source: 'unknown-version-service.ts',
    prepare: loseVersion,
    lastWait: selfTest,
    isMade: hasState(2, 'deactivated'),
  },
  DismissUnknownVersions: {
    source: 'unknown-version-service.ts',
    prepare: loseVersion,
    isMade: async ({ adoption }) => (await adoption.versions.search([KEY], {})).objects.length < 2,
  },
  PrepareKeyVersion: {
    source: 'key-lifecycle-service.ts',
    prepare: afterSteps({ tokens: ['a'] }),
    lastWait: selfTest,
    isMade: ({ catalog }) => catalog.versions(KEY).length > 1,
  },
  ActivateKeyVersion: {
    source: 'key-lifecycle-service.ts',
    prepare: afterSteps({ version: 2 }, ['PrepareKeyVersion']),
    lastWait: ({ lifecycle }) => [lifecycle, 'change'],
    isMade: hasState(2, 'active'),
  },
  ResumeKeyVersion: {
    source: 'key-lifecycle-service.ts',
    prepare: afterSteps({ version: 1 }, ['SuspendKeyVersion', 1]),
    isMade: hasState(1, 'active'),
  },
  RotateKey: {
    source: 'key-rotation-service.ts',
    prepare: afterSteps({ overlapSeconds: 86_400 }),
    lastWait: rotationQueue,
    isMade: isRotating,
  },
  RotateLogKey: {
    source: 'log-key-service.ts',
    prepare: () => ({ token: 'a' }),
    lastWait: rotationQueue,
    isMade: isRotating,
  },
  StartRotationPlan: {
    source: 'plan-service.ts',
    prepare: afterSteps({ settings: { selectors: [KEY], overlapSeconds: 86_400 } }),
    lastWait: ({ rotations }) => [rotations, 'withStepsSuspended'],
    isMade: ({ plans }) => plans.ids().length > 0,
  },
  BindKeyVersion: {
    source: 'readmission-service.ts',
    async prepare(broker) {
      await broker.admin('CreateKey', { algorithms: ['ES256'], tokens: ['a'] });
      broker.hsms.b.device.restore(broker.hsms.a.device);
      return { version: 1, token: 'b' };
    },
    isMade: ({ catalog }) => catalog.find(KEY, 1).objects.length > 1,
  },
  ReplenishKey: {
    source: 'readmission-service.ts',
    async prepare(broker) {
      await broker.admin('CreateKey', { algorithms: ['ES256'] });
      const [{ ckaId }] = broker.core.catalog.find(KEY, 1).objects;
      broker.hsms.b.device.replaceKey(ckaId);
      await broker.admin('ReadmitToken', { token: 'b' });
      await broker.core.keys.settled();
      return { overlapSeconds: 86_400 };
    },
    lastWait: rotationQueue,
    isMade: isRotating,
  },
  LowerMinDecryptVersion: {
    source: 'min-decrypt-service.ts',
    prepare: afterSteps({ version: 1 }, ...SUPERSEDE, ['RaiseMinDecryptVersion', 2]),
    lastWait: ({ minDecrypt }) => [minDecrypt, 'change'],
    isMade: ({ minDecrypt }) => minDecrypt.of(KEY) === 1,
  },
  DestroyKeyVersion: {
    source: 'key-destruction-service.ts',
    prepare: afterSteps({ version: 1 }, ...SUPERSEDE),
    lastWait: ({ lifecycle }) => [lifecycle, 'change'],
    isMade: hasState(1, 'destroy-scheduled'),
  },
  'an automatic destruction': {
    source: 'automatic-destruction.ts',
    prepare: afterSteps({}, ...SUPERSEDE),
    run(core) {
      const options = { ...core, policy: () => core.policy.current, trustDomain: 'example.org', clock: Date };
      const { signal } = new AbortController();
      const due = { version: core.catalog.find(KEY, 1), reason: 'unused', signal, isStillDue: () => true };
      return new AutomaticDestruction(options).begin(due);
    },
    lastWait: ({ destructions }) => [destructions, 'check'],
    isMade: hasState(1, 'destroy-scheduled'),
  },
  ActivatePolicy: {
    source: 'policy-pipeline.ts',
    on: BOTH,
    async prepare(broker) {
      const terms = { isGoverned: false, rules: [ruleOf('app')] };
      await broker.setPolicy(terms);
      return { policyHash: broker.core.policy.current.hash, atOnce: true };
    },
    lastWait: policyCommit,
    isMade: hasRule,
  },
  SetTenantPolicy: {
    source: 'policy-pipeline.ts',
    on: BOTH,
    prepare: () => ({ tenant: 'shop', content: file({ rules: [ruleOf('shop')] }) }),
    lastWait: policyCommit,
    isMade: hasRule,
  },
  AcceptGap: {
    source: 'gap-service.ts',
    on: BOTH,
    prepare: () => ({ origin: 'old', since: '2020-01-01T00:00:00.000Z', until: '2020-02-01T00:00:00.000Z' }),
    async isMade({ audit, store }) {
      return [...new GapRows(store).all(), ...(await acceptedGapsIn(audit.reader.queries()))].length > 0;
    },
  },
  AddClusterMember: {
    source: 'membership-changes.ts',
    on: ['cluster'],
    prepare: () => MEMBER,
    isMade: ({ cluster }) => cluster.peers().length > 0,
  },
  RemoveClusterMember: {
    source: 'membership-changes.ts',
    on: ['cluster'],
    prepare: (broker) => broker.admin('AddClusterMember', MEMBER).then(() => MEMBER),
    isMade: ({ cluster }) => cluster.peers().length === 0,
  },
};

/** The methods that can grant something, but for which no policy can require an approval. */
export const UNGOVERNED = [
  ...['TakeOffReplicas', 'RetireKeyVersions', 'Unfreeze', 'RecordFinalLog'],
  ...['ResumeRotation', 'RollBackRotation', 'ConfirmRotation', 'ResumeRotationPlan'],
  ...['UnblockToken', 'AcceptToken', 'UndrainToken', 'ChangePin', 'ReleaseLogins', 'ReadmitToken'],
  ...['ReloadPolicy', 'ProposePolicy', 'AbortPolicyStage'],
  // Ends an alarm, and gives nobody access.
  'DismissCertificates',
];
