/** The simulated deployment's policy: one workload for each kind of rule. */

import { generateKeyPairSync } from 'node:crypto';
import { stringify } from 'yaml';
import { LONG_PERIOD_MAX } from '../model/long-periods.ts';
import {
  BUILT,
  DAILY,
  DAILY_MAX,
  DAY,
  DESTROY_AFTER,
  freshnessOf,
  GOVERNED_KEYS,
  GUESSES_MAX,
  HOURLY_MAX,
  KEYS,
  LIFETIME,
  LIFETIME_MAX,
  NIGHT_SHIFT,
  OFFICE_HOURS,
  POOL,
  QUORUMS,
  RENAMED,
  SECURITY_TEAM,
  VOTES_NEEDED,
  WAIT,
} from '../model/terms.ts';

export const APPROVERS = {
  ann: generateKeyPairSync('ed25519'),
  ben: generateKeyPairSync('ed25519'),
  cy: generateKeyPairSync('ed25519'),
};

/** An approver and role member whom no quorum needs. */
export const LEAVER = 'dee';
const LEAVERS_KEYS = generateKeyPairSync('ed25519');

/** The second administrator. */
export const DEPUTY = 'deputy';

export function idOf(name: string): string {
  return `spiffe://example.org/${name}`;
}

/** The user for whom the workload `agent` acts. */
export const DELEGATING_USER = 'people/anna';

/** Where callers connect from. Only `branch` works in the other zone, and no rule with `networks` lists the thief. */
export const ADDRESSES = { home: '192.0.2.1', otherZone: '198.51.100.1', thief: '203.0.113.1' };

export interface PolicyChoices {
  /** Makes each policy's text and hash differ from the earlier ones. */
  readonly revision: number;
  readonly hasContractor: boolean;
  /** True if the tenant's own section lets its workload sign. */
  readonly hasCheckout: boolean;
  /** The parts of the policy that make operators ask for approval. */
  readonly governs: readonly ('lifecycle' | 'governance')[];
  /** The PEM certificate of the CA's key, once it has one. */
  readonly issuer?: string;
  /** True if `trial` may ask for approval once its budget is spent. */
  readonly hasAlternative?: boolean;
  readonly areRulesRenamed?: boolean;
  readonly areLimitsNamed?: boolean;
  /** True if a rule allows typed signing with `KEYS.stamp`. A wildcard rule always allows `sign` with it. */
  readonly hasStampRule: boolean;
  /** Adds a dry run without terms beside the workload's rule. */
  readonly dryRun?: { readonly workload: string; readonly until: number };
  /** Adds a signing rule without terms. */
  readonly overlap?: { readonly workloads: string[]; readonly keys: string[] };
  /** Replaces the number of votes that `release` needs. */
  readonly releaseVotes?: number;
  readonly isLeaverVoting?: boolean;
  /** Adds a rule as `workload add visitor` names it. */
  readonly hasVisitor?: boolean;
}

export const TENANT_MARKER = '--- # tenant shop\n';

export function tenantText({ revision, hasCheckout }: PolicyChoices): string {
  const rule = {
    id: 'shop.checkout',
    workloads: [idOf('checkout')],
    keys: [KEYS.shop],
    operations: ['sign'],
  };
  return `# revision ${revision}\n${stringify({ version: 1, rules: hasCheckout ? [rule] : [] })}`;
}

/** Several rules share each of these. */
const NAMED_LIMITS = {
  metered: { max: HOURLY_MAX.metered, per: '1h', by: 'workload' },
  teller: { max: HOURLY_MAX.teller, per: '1h', by: 'workload' },
  wholesale: { max: HOURLY_MAX.wholesale, per: '1h', by: 'workload' },
  agent: { max: HOURLY_MAX.agent, per: '1h', by: 'subject' },
  user: { max: DAILY.agent, per: 'day', zone: 'UTC', by: 'workload' },
  rationed: { max: DAILY.rationed, per: 'day', zone: 'UTC', by: 'workload' },
  founder: { max: LIFETIME.founder, per: 'life', by: 'workload' },
  ceremony: { max: LIFETIME.ceremony, per: 'life', by: 'workload' },
};

/** A key that any rule allows typed signing with refuses raw signing, so `sign` needs another rule. */
function issues(id: string, terms: object) {
  return {
    id,
    workloads: [idOf(id)],
    keys: [KEYS.jwt, KEYS.ca],
    operations: [...BUILT, 'sign-dsse'],
    ssh: { principals: ['deploy'], maxLifetime: '1h' },
    ...terms,
  };
}

function doesAnything(id: string, terms: object) {
  const workloads = [idOf(id)];
  const keys = [KEYS.code, KEYS.data, KEYS.mac, `${POOL}/*`];
  const operations = [
    'sign',
    'verify',
    'encrypt',
    'decrypt',
    're-encrypt',
    'generate-data-key',
    'mac',
    'verify-mac',
    'claim-key',
  ];
  return [
    issues(id, terms),
    { id: `${id}-others`, workloads, keys, operations, ...terms },
    { id: `${id}-random`, workloads, operations: ['random'], ...terms },
  ];
}

/** The rules that `rename-rules` and `name-limits` change. Together they have each kind of count. */
const EDITED = ['nightly', 'trial', 'quarterly', 'burst', 'bulk', 'ledger', 'validator'];

/** Applies the edits of actions/edits.ts to the rules, and returns the limits that they have named. */
function applyEdits(rules, choices: PolicyChoices): object {
  const limits = {};
  const ruleOf = (id: string) => rules.find((rule) => rule.id === id);
  const trial = ruleOf('trial');
  for (const rule of EDITED.map(ruleOf)) {
    if (choices.areLimitsNamed && rule.limits !== undefined) {
      [limits[`${rule.id}.limit`]] = rule.limits;
      rule.limits = [`${rule.id}.limit`];
    }
    if (choices.areRulesRenamed) rule.id += RENAMED;
  }
  const signing = { keys: [KEYS.code], operations: ['sign'] };
  const { hasAlternative, dryRun, overlap } = choices;
  if (hasAlternative) {
    const quorum = { approvals: VOTES_NEEDED, of: 'security', within: '1h' };
    rules.push({
      id: 'trial-approved',
      workloads: trial.workloads,
      ...signing,
      quorum,
      alternatives: [trial.id],
    });
    trial.alternatives = ['trial-approved'];
  }
  if (dryRun !== undefined) {
    const until = new Date(dryRun.until).toISOString();
    rules.push({ id: 'dry-run', workloads: [idOf(dryRun.workload)], ...signing, mode: 'observe', until });
  }
  if (overlap !== undefined) rules.push({ id: 'overlap', ...signing, ...overlap });
  return limits;
}

export function policyText(choices: PolicyChoices): string {
  const { revision, hasContractor, governs, issuer, releaseVotes = VOTES_NEEDED } = choices;
  const signs = (workload: string, terms: object) => ({
    id: workload,
    workloads: [idOf(workload)],
    keys: [KEYS.code],
    operations: ['sign'],
    ...terms,
  });
  const uses = (id: string, key: string, operations: string[], terms = {}) => ({
    id,
    workloads: [idOf('app')],
    keys: [key],
    operations,
    ...terms,
  });
  const clockTime = (hour: number) => `${String(hour).padStart(2, '0')}:00`;
  const officeHours = [{ from: clockTime(OFFICE_HOURS.from), to: clockTime(OFFICE_HOURS.to), zone: 'UTC' }];
  const quorumOfTwo = { approvals: VOTES_NEEDED, of: 'security', within: '7d' };
  const rules = [
    uses('data', KEYS.data, ['encrypt', 'decrypt', 're-encrypt', 'generate-data-key']),
    uses('mac', KEYS.mac, ['mac', 'verify-mac']),
    uses('code', KEYS.code, ['sign', 'verify']),
    uses('jwt', KEYS.jwt, ['sign-jwt']),
    uses('ca', KEYS.ca, ['sign-certificate']),
    uses('pool', `${POOL}/*`, ['claim-key', 'sign']),
    { id: 'random', workloads: [idOf('app')], operations: ['random'] },
    { id: 'remote', workloads: [idOf('remote')], operations: ['random'], networks: [`${ADDRESSES.home}/32`] },
    signs('branch', { networks: [`${ADDRESSES.home}/32`] }),
    signs('branch', { id: 'branch-other-zone', networks: [`${ADDRESSES.otherZone}/32`] }),
    signs('nightly', { limits: [{ max: DAILY_MAX, per: 'day', zone: 'UTC', by: 'key' }] }),
    signs('trial', { limits: [{ max: LIFETIME_MAX, per: 'life', by: 'key' }] }),
    signs('release', releaseVotes === 0 ? {} : { quorum: { ...quorumOfTwo, approvals: releaseVotes } }),
    signs('firmware', {
      quorum: {
        any: [
          { approvals: VOTES_NEEDED, of: 'security' },
          { approvals: 1, of: 'ciso' },
        ],
        wait: `${WAIT}ms`,
        within: '7d',
      },
    }),
    signs('office', { windows: officeHours }),
    signs('quarterly', { limits: [{ max: LONG_PERIOD_MAX, per: 'quarter', zone: 'UTC', by: 'key' }] }),
    signs('yearly', { limits: [{ max: LONG_PERIOD_MAX, per: 'year', zone: 'UTC', by: 'key' }] }),
    signs('on-call', { emergency: true }),
    signs('on-call', { id: 'on-call-as-usual' }),
    signs('on-call', { id: 'change-freeze', effect: 'deny', 'except-emergency': true }),
    signs('ledger', {
      keys: [KEYS.jwt],
      operations: ['sign-jwt'],
      guards: [{ unique: 'request.jwt.payment' }],
    }),
    signs('validator', {
      keys: [KEYS.jwt],
      operations: ['sign-jwt'],
      guards: [{ monotonic: 'request.jwt.height' }],
    }),
    ...['burst', 'bulk'].map((workload) =>
      signs(workload, { limits: [{ max: HOURLY_MAX[workload], per: '1h', by: 'workload' }] }),
    ),
    signs('vault', {
      keys: [KEYS.vault],
      operations: ['encrypt', 'decrypt'],
      limits: [{ max: 64, per: '1s', by: 'workload' }],
    }),
    signs('deployer', {
      quorum: {
        all: [
          { approvals: 1, of: 'security' },
          { approvals: 1, of: 'ciso' },
        ],
        covers: 'rule',
        uses: QUORUMS.deployer.uses,
        within: `${QUORUMS.deployer.withinMs}ms`,
      },
    }),
    signs('night-shift', {
      windows: [
        {
          days: 'mon-fri',
          from: clockTime(NIGHT_SHIFT.from),
          to: clockTime(NIGHT_SHIFT.to),
          zone: NIGHT_SHIFT.zone,
        },
      ],
    }),
    signs('leaked', { keys: [KEYS.data], operations: ['decrypt'] }),
    signs('packager', { quorum: { ...quorumOfTwo, covers: 'manifest' } }),
    signs('stamper', { keys: ['stamps/*'] }),
    issues('issuer', {}),
    issues('wholesale', { limits: ['wholesale'] }),
    issues('ceremony', { limits: ['ceremony'], quorum: quorumOfTwo }),
    ...['metered', 'rationed', 'founder'].flatMap((workload) =>
      doesAnything(workload, { limits: [workload] }),
    ),
    ...doesAnything('teller', { limits: ['teller'], windows: officeHours }),
    ...doesAnything('agent', { limits: ['agent'] }),
    ...doesAnything('user', { limits: ['user'], workloads: [idOf(DELEGATING_USER)] }),
  ];
  if (choices.hasStampRule)
    rules.push(signs('stamper', { id: 'stamps', keys: [KEYS.stamp], operations: ['sign-jwt'] }));
  if (choices.hasVisitor)
    rules.push({ id: 'workload.visitor.random', workloads: [idOf('visitor')], operations: ['random'] });
  const editedLimits = applyEdits(rules, choices);
  // The contractor loses access either with its rule, or through a deny rule.
  const isDenied = !hasContractor && revision % 2 === 0;
  if (hasContractor || isDenied)
    rules.push(signs('contractor', { freshness: `${freshnessOf('contractor')}ms` }));
  if (isDenied)
    rules.push(signs('contractor', { id: 'contract-ended', effect: 'deny', operations: ['all'] }));
  const quorum = { approvals: VOTES_NEEDED, of: 'security', within: `${QUORUMS.operator.withinMs}ms` };
  const methods = [
    'CreateKey',
    'RotateKey',
    'ActivateKeyVersion',
    'ResumeKeyVersion',
    'LowerMinDecryptVersion',
    'DestroyKeyVersion',
  ];
  const lifecycle = [
    { id: 'secrets', keys: GOVERNED_KEYS, methods: methods.map((name) => `Admin.${name}`), quorum },
  ];
  const certificate = { subject: { CN: '*' }, validity: { max: '7300d' } };
  const certificateProfiles: object[] = [
    {
      id: 'root',
      issuer: 'self',
      ...certificate,
      keyUsage: ['keyCertSign', 'cRLSign'],
      ca: { pathLength: 0 },
    },
  ];
  if (issuer !== undefined)
    certificateProfiles.push({
      id: 'leaf',
      issuer,
      possession: 'none',
      mlDsaSubjects: true,
      ...certificate,
      validity: { max: '2000d' },
      keyUsage: ['digitalSignature'],
      extKeyUsage: ['clientAuth'],
    });
  const profiles = issuer === undefined ? ['root'] : ['root', 'leaf'];
  const policy = {
    version: 1,
    limits: { ...NAMED_LIMITS, ...editedLimits },
    rules: rules.map((rule) =>
      rule.operations.includes('sign-certificate') ? { ...rule, certificate: { profiles } } : rule,
    ),
    keys: [
      { id: 'scheduled', keys: [KEYS.jwt], rotation: { every: '90d', keep: '1d', spread: true } },
      { id: 'spread', keys: [KEYS.data, KEYS.mac], rotation: { spread: true } },
      { id: 'guesses', keys: [KEYS.vault], maxDecryptions: GUESSES_MAX, rotation: { spread: true } },
      {
        id: 'distributed',
        keys: [KEYS.code],
        rotation: { spread: false, needs: 'distribution', confirmedBy: [idOf('app')] },
      },
    ].map((entry) => ({ ...entry, destroyAfter: `${DESTROY_AFTER / DAY}d` })),
    certificateProfiles,
    lifecycle: governs.includes('lifecycle') ? lifecycle : undefined,
    governance: governs.includes('governance') ? quorum : undefined,
    tenants: [{ id: 'shop', owners: [idOf('tess')], workloads: [idOf('checkout')] }],
    roles: [{ id: 'readers', members: [idOf(LEAVER)], allow: { methods: ['Admin.ListFreezes'] } }],
    groups: {
      security: choices.isLeaverVoting ? [...SECURITY_TEAM, LEAVER] : SECURITY_TEAM,
      ciso: ['cy'],
      reviewers: ['cy', LEAVER],
    },
    approvers: Object.entries({ ...APPROVERS, [LEAVER]: LEAVERS_KEYS }).map(([id, { publicKey }]) => ({
      id,
      spiffeId: idOf(id),
      keys: [{ method: 'jws', publicKey: JSON.stringify(publicKey.export({ format: 'jwk' })) }],
    })),
  };
  return `# revision ${revision}\n${stringify(policy, { aliasDuplicateObjects: false })}${TENANT_MARKER}${tenantText(choices)}`;
}
