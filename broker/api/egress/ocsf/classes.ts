/** Chooses the OCSF class and activity of an audit entry, and fills the attributes that only that class has. */

import { actorOf, keyOf, sourceOf, userOf } from './parties.ts';
import { type Members, membersOf, textOf } from './values.ts';

/** An OCSF enum value and its caption. */
export type Captioned = readonly [id: number, caption: string];

interface Classified {
  readonly class: Captioned;
  readonly activity: Captioned;
  readonly attributes: object;
  /** Replaces the outcome. */
  readonly status?: Captioned;
  /** Replaces the severity that follows from the outcome. */
  readonly severity?: Captioned;
}

export const OTHER: Captioned = [99, 'Other'];

export const SEVERITY = {
  unknown: [0, 'Unknown'],
  informational: [1, 'Informational'],
  low: [2, 'Low'],
  medium: [3, 'Medium'],
  high: [4, 'High'],
} as const;

const API_VERBS: readonly (readonly [RegExp, Captioned])[] = [
  [/\.(Create|Import)/, [1, 'Create']],
  [/\.(Get|List|Query|Count|Tail|Export|Read)/, [2, 'Read']],
  [/\.(Destroy|Remove)/, [4, 'Delete']],
];

const LIFECYCLE: ReadonlyMap<unknown, Captioned> = new Map([
  ['log.open', [3, 'Start']],
  ['log.close', [4, 'Stop']],
]);

const ANOMALY_SEVERITY: ReadonlyMap<unknown, Captioned> = new Map<unknown, Captioned>([
  ['alert', SEVERITY.high],
  ['notice', SEVERITY.low],
]);

const NEW_FINDING = {
  class: [2004, 'Detection Finding'],
  activity: [1, 'Create'],
  status: [1, 'New'],
} as const;

/** An entry of an unknown kind becomes a Base Event. `uid` is the entry's leaf hash. */
export function classify(entry: Members, uid: string): Classified {
  const { kind, operation } = entry;
  if (kind === 'token' && operation === 'reconcile-finding') return reconciliationFinding(entry, uid);
  if (kind === 'log' && operation === 'anomaly.finding') return anomalyFinding(entry, uid);
  if (kind === 'log' && operation === 'anomaly.update') return anomalyUpdate(entry, uid);
  const detail = membersOf(entry['detail']);
  switch (kind) {
    case 'key-use':
    case 'refusals':
    case 'method':
    case 'approval':
      return apiActivity(entry);
    case 'attestation':
      return authentication(entry);
    case 'freeze':
      return { ...entityManagement(entry, [12, 'Suspend'], frozenEntity(detail)), severity: SEVERITY.medium };
    case 'unfreeze':
      return { ...entityManagement(entry, [13, 'Resume'], frozenEntity(detail)), severity: SEVERITY.medium };
    case 'policy':
      return policyChange(entry);
    case 'token':
      return entityManagement(entry, OTHER, tokenEntity(detail));
    case 'key-proof':
      return entityManagement(entry, OTHER, keyOf(entry) ?? { type: 'key', name: 'unknown' });
    case 'software-generation':
      return lifecycle(entry, [8, 'Update']);
    case 'log':
      return lifecycle(entry, LIFECYCLE.get(operation) ?? OTHER);
    default:
      return { class: [0, 'Base Event'], activity: OTHER, attributes: {} };
  }
}

function apiActivity(entry: Members): Classified {
  const operation = textOf(entry['operation']) ?? 'unknown';
  const request = textOf(entry['request']);
  const key = keyOf(entry);
  return {
    class: [6003, 'API Activity'],
    activity: API_VERBS.find(([verb]) => verb.test(operation))?.[1] ?? OTHER,
    attributes: {
      actor: actorOf(entry),
      src_endpoint: sourceOf(entry),
      api: { operation, request: request && { uid: request } },
      resources: key && [key],
    },
  };
}

function authentication(entry: Members): Classified {
  return {
    class: [3002, 'Authentication'],
    activity: entry['operation'] === 'Attestation.Attest' ? [1, 'Logon'] : OTHER,
    attributes: {
      actor: actorOf(entry),
      src_endpoint: sourceOf(entry),
      user: userOf(entry),
      service: { name: 'Lastmile' },
    },
  };
}

function entityManagement(entry: Members, activity: Captioned, entity: object): Classified {
  return {
    class: [3004, 'Entity Management'],
    activity,
    attributes: { actor: actorOf(entry), src_endpoint: sourceOf(entry), entity },
  };
}

function frozenEntity({ what, whom }: Members): object {
  return { type: textOf(what), name: textOf(whom) ?? 'unknown' };
}

function tokenEntity({ name, token }: Members): object {
  return { type: 'token', name: textOf(name) ?? textOf(token) ?? 'unknown' };
}

function policyChange(entry: Members): Classified {
  const { after, offered } = membersOf(entry['detail']);
  const uid = textOf(offered) ?? textOf(after) ?? textOf(entry['policy']);
  const activity: Captioned = entry['operation'] === 'activate' ? [10, 'Activate'] : OTHER;
  return entityManagement(entry, activity, { type_id: 5, type: 'Policy', name: 'policy', uid });
}

function lifecycle(entry: Members, activity: Captioned): Classified {
  return {
    class: [6002, 'Application Lifecycle'],
    activity,
    attributes: { actor: actorOf(entry), app: { name: 'Lastmile', vendor_name: 'Lastmile' } },
  };
}

function reconciliationFinding(entry: Members, uid: string): Classified {
  const detail = membersOf(entry['detail']);
  const finding = textOf(detail['finding']) ?? 'unknown';
  const title = `Key usage counts disagree with the audit log: ${finding}`;
  const resources = [tokenEntity(detail), keyOf(entry)].filter((one) => one !== undefined);
  return {
    ...NEW_FINDING,
    severity: SEVERITY.high,
    attributes: { actor: actorOf(entry), finding_info: { uid, title, types: [finding] }, resources },
  };
}

function anomalyFinding(entry: Members, uid: string): Classified {
  const { id, signal, text, workload, key, severity, expected } = membersOf(entry['detail']);
  const type = textOf(signal) ?? 'unknown';
  const name = textOf(workload);
  const resources = [name && { type: 'workload', name }, keyOf({ key })].filter((one) => one !== undefined);
  const info = { uid: textOf(id) ?? uid, title: `Anomaly: ${type}`, desc: textOf(text), types: [type] };
  const finding = { ...NEW_FINDING, attributes: { actor: actorOf(entry), finding_info: info, resources } };
  if (expected !== undefined) {
    return { ...finding, status: [3, 'Suppressed'], severity: SEVERITY.informational };
  }
  return { ...finding, severity: ANOMALY_SEVERITY.get(severity) ?? SEVERITY.unknown };
}

function anomalyUpdate(entry: Members, uid: string): Classified {
  const { finding, alertReason } = membersOf(entry['detail']);
  const isAlert = alertReason !== undefined;
  const title = isAlert ? 'An anomaly raised an alert' : 'The notification of an anomaly was delivered';
  const info = { uid: textOf(finding) ?? uid, title, desc: textOf(alertReason) };
  return {
    ...NEW_FINDING,
    activity: [2, 'Update'],
    severity: isAlert ? SEVERITY.high : SEVERITY.informational,
    attributes: { actor: actorOf(entry), finding_info: info },
  };
}
