/** Implements `lastmile ca auto-renew`. Each step is idempotent, and the setting that grants renewal comes last. */

import { compileLoadedPolicy } from '../../../../policy/decide/compile.ts';
import { RENEWAL_CA_KEY } from '../../../../policy/names/key-name.ts';
import { commandName } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { loadedPolicy } from '../../../evidence/shared/loaded-policy.ts';
import { stepsText } from '../../broker-files/remaining-steps.ts';
import type { Input } from '../../runner/runner.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields } from '../../shared/output.ts';
import { createKeyIfAbsent } from '../keys/create-if-absent.ts';
import { findProfile, profileIdentity } from '../workload/client-files.ts';
import { type Instance, openInstance, rulePrefix } from '../workload/instance.ts';
import { planRenewal } from '../workload/renewal-setting.ts';
import { renewalCaKeys } from './authority/self-renewing.ts';
import type { AutoRenewFlags } from './options.ts';

const DONE = {
  on: `Done. On each workload's host, run: systemctl enable --now lastmile-renew@PROFILE.timer
Each host needs its own certificate. After its first renewal, the use of any copy of its files raises an alert.
`,
  off: 'Done. The renewed certificates of these workloads no longer work.\n',
};

export async function setAutoRenewal(
  client: ControlClient,
  names: readonly string[],
  { context, flags, say }: Input<unknown, AutoRenewFlags>,
) {
  const { dryRun = false } = flags;
  const turn: keyof typeof DONE = flags.off ? 'off' : 'on';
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
  await say(plan);
  const changed = isNewKey || setting.changed.length > 0;
  const outcome = { key: RENEWAL_CA_KEY, isNewKey, workloads, changed, dryRun };
  if (dryRun) return { outcome, instance, turn };

  if (isNewKey) {
    await createKeyIfAbsent(client, { key: RENEWAL_CA_KEY, purpose: 'sign', algorithms: ['ES256'] });
  }
  await setting.apply();
  return { outcome: { ...outcome, nextSteps: [...instance.steps] }, instance, turn };
}

export function autoRenewalText({
  outcome,
  instance,
  turn,
}: Awaited<ReturnType<typeof setAutoRenewal>>): string {
  if (outcome.dryRun) return '\nDry run: nothing was changed.\n';
  const backup = outcome.isNewKey ? 'Create a backup now, because earlier ones lack the renewal CA.\n' : '';
  return `\n${stepsText(instance.steps) || DONE[turn]}${backup}`;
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
