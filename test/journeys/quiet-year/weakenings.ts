/** Ten changes that make the deployment less safe, each with the text by which the posture job must name it. */

import { spiffeId } from '../harness/site.ts';
import { CONFIG, type Deployment, type Edit, POLICY } from './deployment.ts';

type Document = Parameters<Edit>[0];

interface Weakening {
  readonly name: string;
  readonly file: typeof POLICY | typeof CONFIG;
  readonly edit: (document: Document, deployment: Deployment) => void;
  readonly named: string;
}

const ruleIn = (policy: Document, id: string): Document =>
  policy.rules.find((rule: Document) => rule.id === id);

export const LOST_LIMIT: Weakening = {
  name: 'a rule loses its limit',
  file: POLICY,
  edit: (policy) => delete ruleIn(policy, 'uses-jwt').limits,
  named: 'orders/jwt',
};

export const WEAKENINGS: readonly Weakening[] = [
  {
    name: 'another workload may decrypt',
    file: POLICY,
    edit: (policy) => ruleIn(policy, 'uses-data').workloads.push(spiffeId('intern')),
    named: 'orders/data',
  },
  LOST_LIMIT,
  {
    name: 'a rule loses its quorum',
    file: POLICY,
    edit: (policy) => delete ruleIn(policy, 'uses-release').quorum,
    named: 'orders/release',
  },
  {
    name: 'a window opens on a holiday',
    file: POLICY,
    edit: (policy) => policy.calendars.holidays.splice(0, 1, '02-29'),
    named: 'orders/release',
  },
  {
    name: 'keys lose their rotation schedule',
    file: POLICY,
    edit: (policy) => delete policy.keys,
    named: 'rotation-schedule',
  },
  {
    name: 'one more person can approve alone',
    file: POLICY,
    edit(policy, deployment) {
      policy.approvers.push(deployment.approver('deputy'));
      policy.groups.leads.push('deputy');
    },
    named: 'leads',
  },
  {
    name: 'policy changes need no approval',
    file: POLICY,
    edit: (policy) => delete policy.governance,
    named: 'governance',
  },
  {
    name: 'an anomaly signal is off',
    file: CONFIG,
    edit: (config) =>
      Object.assign(config, { anomaly_detection: { signals: { 'decryption-spike': 'off' } } }),
    named: 'decryption-spike',
  },
  {
    name: 'the log keeps entries for less time',
    file: CONFIG,
    edit: (config) => Object.assign(config.audit.retention, { keep: '44d' }),
    named: 'audit.retention.keep',
  },
  {
    name: 'the SIEM gets no entries',
    file: CONFIG,
    edit: (config) => config.audit.sinks.shift(),
    named: 'audit.sinks',
  },
];

/** Applies a weakening, and returns the function that reverts it. */
export async function plant(deployment: Deployment, { file, edit }: Weakening): Promise<() => Promise<void>> {
  const { site } = deployment;
  const before = site.read(file);
  if (file === POLICY) {
    await deployment.changePolicy((policy) => edit(policy, deployment));
    return () => deployment.setPolicy(before);
  }
  await deployment.changeConfig((config) => edit(config, deployment));
  return async () => {
    site.write(file, before);
    await deployment.run('config reload');
  };
}
