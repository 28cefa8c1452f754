/** Implements `lastmile ca auto-renew`. Each step is idempotent, and the setting that grants renewal comes last. */

import { compileLoadedPolicy } from '../../../../policy/decide/compile.ts';
import { RENEWAL_CA_KEY } from '../../../../policy/names/key-name.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { commandName } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { loadedPolicy } from '../../input/policy-file.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields, json, write } from '../../shared/output.ts';
import { requireDelivered, stepsText } from '../../site/remaining-steps.ts';
import { createKeyIfAbsent } from '../keys/create-if-absent.ts';
import { findProfile, profileIdentity } from '../workload/client-files.ts';
import { type Instance, openInstance, rulePrefix } from '../workload/instance.ts';
import { planRenewal } from '../workload/renewal-setting.ts';
import { renewalCaKeys } from './authority/self-renewing.ts';

export interface AutoRenewFlags extends ConnectionFlags {
  readonly off?: boolean;
  readonly dryRun?: boolean;
}

const DONE = {
  on: `Done. On each workload's host, run: systemctl enable --now lastmile-renew@PROFILE.timer
Each host needs its own certificate. After its first renewal, the use of any copy of its files raises an alert.
`,
  off: 'Done. The renewed certificates of these workloads no longer work.\n',
};

export async function setAutoRenewal(
  context: CliContext,
  client: ControlClient,
  names: readonly string[],
  flags: AutoRenewFlags,
): Promise<void> {
  const { dryRun = false } = flags;
  const turn = flags.off ? 'off' : 'on';
  const instance = await openInstance(context, flags.instance, client);
  const workloads = [...new Set(names.map((name) => identityOf(instance, name)))];
  if (turn === 'on') requireWorkloads(context, instance, workloads);
  const setting = await planRenewal(instance, workloads, turn);
  const isNewKey = turn === 'on' && (await renewalCaKeys(client)).length === 0;

  const keyStep = isNewKey ? `create ${RENEWAL_CA_KEY} (sign, ES256)` : `keep ${RENEWAL_CA_KEY}`;
  const plan = fields([
    ['renewal CA', turn === 'on' ? keyStep : undefined],
    ['renewal', workloads.map((id) => `${setting.changed.includes(id) ? 'turn' : 'keep'} ${turn} for ${id}`)],
  ]);
  if (!flags.json) await write(context.stdout, plan);
  const changed = isNewKey || setting.changed.length > 0;
  const result = { key: RENEWAL_CA_KEY, isNewKey, workloads, changed, dryRun };
  if (dryRun) return write(context.stdout, flags.json ? json(result) : '\nDry run: nothing was changed.\n');

  if (isNewKey) {
    await createKeyIfAbsent(client, { key: RENEWAL_CA_KEY, purpose: 'sign', algorithms: ['ES256'] });
  }
  await setting.apply();
  const { steps } = instance;
  const backup = isNewKey ? 'Create a backup now, because earlier ones lack the renewal CA.\n' : '';
  const text = `\n${stepsText(steps) || DONE[turn]}${backup}`;
  await write(context.stdout, flags.json ? json({ ...result, nextSteps: [...steps] }) : text);
  requireDelivered(instance, steps);
}

function identityOf(instance: Instance, name: string): string {
  if (/^spiffe:\/(\/[\w.-]+){2,}$/.test(name)) return name;
  const unknown = new CliError(EXIT.usage, `no workload is named ${JSON.stringify(name)}`, {
    advice: `give a name from ${commandName('workload add')}, or one SPIFFE ID without a wildcard`,
  });
  if (!/^[\w-]+$/.test(name)) throw unknown;
  const profile = findProfile(instance, name);
  if (profile !== undefined && profile.certificate === undefined) {
    throw new CliError(EXIT.usage, `${name} has no certificate file: its platform renews its identity`);
  }
  const rule = instance.rules.find(({ id }) => id.startsWith(rulePrefix(name)));
  const spiffeId = profileIdentity(instance, name) || rule?.workloads[0];
  if (!spiffeId) throw unknown;
  return spiffeId;
}

/** The broker checks this at each renewal. Here, the mistake shows before a host depends on it. */
function requireWorkloads(context: CliContext, { config, policy }: Instance, ids: readonly string[]): void {
  const { policy: file, administrators, trustDomain } = config;
  const { loaded } = loadedPolicy(policy, { file, administrators, trustDomain, isInForce: true });
  const compiled = compileLoadedPolicy(loaded, '');
  const people = [...administrators, ...Array.from(compiled.approvers.values(), ({ spiffeId }) => spiffeId)];
  for (const spiffeId of ids) {
    const { effect, isMember } = compiled.decideMethod({ spiffeId, method: 'Admin.GetStatus' });
    if (people.includes(spiffeId) || effect === 'allow' || isMember) {
      throw new CliError(
        EXIT.usage,
        `${spiffeId} uses the control listener, which accepts no renewed certificate`,
        {
          advice: `renew it with ${commandName('ca renew')}`,
        },
      );
    }
    if (compiled.ownRules(spiffeId, { evidence: [], now: Date.now(), clockDoubtMs: 0 }).length === 0) {
      context.warn?.(`${spiffeId} cannot renew until a rule gives it access`);
    }
  }
}
