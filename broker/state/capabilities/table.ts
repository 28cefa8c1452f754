/**
 * Lists what this build can do and the previous release cannot. Each row says which members must have the capability
 * before it is used, and what its use means for a rollback. A row lives for one release.
 */

import { quorumsOf } from '../../../policy/decide/rule-quorum.ts';
import type { LoadedPolicy } from '../../../policy/load/load.ts';
import type { CapabilityWithTable } from '../sqlite/first-use-tables.ts';
import { CountHistoryRows } from '../tables/count-history.ts';
import { isSuspendedDeactivated } from '../tables/key-rows.ts';
import { RotationRows } from '../tables/rotation-rows.ts';
import type { CapabilityRow, RowWithTable, StoredData } from './row.ts';
import { voidedTenantTerms } from './tenant-overlaps.ts';
import { reopenedKeys } from './typed-keys.ts';

async function unguardedQuorums(data: StoredData): Promise<string[]> {
  const policy = await data.activePolicy();
  if (policy?.governance !== undefined) return [];
  if (policy !== undefined && quorumsOf(policy).length === 0) return [];
  return ['lets one operator remove a quorum, because the policy has no `governance`'];
}

function suspendedDeactivated({ catalog }: StoredData): string[] {
  return catalog
    .all()
    .filter(isSuspendedDeactivated)
    .map(
      ({ name, version }) =>
        `cannot read the suspension of the deactivated version ${name}@${version}: resume it, or mark it compromised`,
    );
}

function heldVersions({ catalog }: StoredData): string[] {
  return catalog
    .all()
    .filter(({ hold }) => hold !== undefined)
    .map(
      ({ name, version }) =>
        `would use and publish ${name}@${version}, which a restore holds: resume it, or mark it compromised`,
    );
}

const TABLE = {
  'except-methods': {
    neededBy: 'every member',
    inPolicy: ({ lifecycle }) => lifecycle.some(({ exceptMethods }) => exceptMethods !== undefined),
    rollback: 'stores nothing',
  },
  'spiffeId: none': {
    neededBy: 'every member',
    inPolicy: ({ approvers }) => approvers.some(({ hasNoSpiffeId }) => hasNoSpiffeId),
    rollback: 'stores nothing',
  },
  'bind: none': {
    neededBy: 'every member',
    inPolicy: ({ rules }) => rules.some(({ bindsNothing }) => bindsNothing),
    rollback: 'stores nothing',
  },
  'except-operations': {
    neededBy: 'every member',
    inPolicy: ({ rules }) => rules.some(({ exceptOperations }) => exceptOperations !== undefined),
    rollback: 'stores nothing',
  },
  alternatives: {
    neededBy: 'every member',
    inPolicy: ({ rules }) => rules.some(({ alternatives }) => alternatives !== undefined),
    rollback: 'stores nothing',
  },
  'typed keys': {
    neededBy: 'no member',
    inPolicy: 'never',
    rollback: { effect: 'warns', uses: reopenedKeys },
  },
  'suspension of deactivated versions': {
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: { effect: 'blocks', uses: suspendedDeactivated },
  },
  'tenant overlaps': {
    neededBy: 'running members',
    inPolicy: 'never',
    rollback: { effect: 'warns', uses: voidedTenantTerms },
  },
  'votes on weakening': {
    neededBy: 'no member',
    inPolicy: 'never',
    rollback: { effect: 'host', uses: unguardedQuorums },
  },
  'bound proposals': {
    neededBy: 'members that have run',
    inPolicy: 'never',
    rollback: 'stores nothing',
  },
  epoch: {
    neededBy: 'every member',
    inPolicy: ({ rules, namedLimits }) => {
      const ofRules = rules.flatMap(({ dynamic }) => (dynamic ? [...dynamic.limits, ...dynamic.guards] : []));
      return [...namedLimits, ...ofRules].some(({ epoch }) => epoch !== undefined);
    },
    rollback: 'stores nothing',
  },
  'rotations with new settings': {
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: {
      effect: 'blocks',
      uses: ({ store }) =>
        new RotationRows(store)
          .all()
          .filter(({ changes }) => changes !== undefined)
          .map(
            ({ key }) =>
              `cannot give the next version of ${key} its new settings: wait until that version exists, or end the rotation`,
          ),
    },
  },
  'carried counts': {
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: {
      effect: 'warns',
      uses: ({ store }) =>
        new CountHistoryRows(store).links(Date.now()).length === 0
          ? []
          : [
              'forgets what renamed, named or merged limits and guards counted under their other names: lower each `max` by that amount, and freeze such rules with guards',
            ],
    },
  },
  'restore holds': {
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: { effect: 'blocks', uses: heldVersions },
  },
} satisfies Record<string, CapabilityRow> & Record<CapabilityWithTable, RowWithTable>;

/**
 * The rows of the previous release, which looks for these names in heartbeats and offers. When a new version starts,
 * replace them with the names in the table, and delete its rows and their gates.
 */
const PREVIOUS_RELEASE_READS: readonly string[] = [
  'ES256 log key',
  'ES256K',
  'audit.compression',
  'bind and manifests',
  'retire',
  'rotation.spread',
  'key freezes',
  'quorum.all',
  'quorum.any',
  'quorum.wait',
  'limits.zone',
  'quarterly and yearly limits',
  'named limits',
  'emergency',
  'except-emergency',
  'Admin.ListBudgets',
  'switch-over',
  'cut-off',
  'claim-key',
  'unkeyed digests',
  'destruction-holds',
  'renewal',
  'clock-votes',
  'accept-reads',
  'Admin.DismissCertificates',
  'operations: [all]',
  'mlDsaIssuer',
  'mlDsaSubjects',
  'Admin.DeclarePinChange',
  'PIN ages',
  'object claims',
  'networks',
];

export type Capability = keyof typeof TABLE;
export const CAPABILITIES: Readonly<Record<Capability, CapabilityRow>> = TABLE;
export const CAPABILITY_NAMES: readonly Capability[] = Object.keys(TABLE) as Capability[];

export function rowOf(name: Capability): CapabilityRow {
  return CAPABILITIES[name];
}

/** Returns the `features` of this build's heartbeats and offers. */
export function announcedNames(): string[] {
  return [...PREVIOUS_RELEASE_READS, ...CAPABILITY_NAMES];
}

/** @param features of a heartbeat or an offer, which another release may have written */
export function isAnnounced(name: Capability, features: unknown): boolean {
  return Array.isArray(features) && features.includes(name);
}

export function isInPolicy(name: Capability, policy: LoadedPolicy): boolean {
  const { inPolicy } = rowOf(name);
  return inPolicy !== 'never' && inPolicy(policy);
}
