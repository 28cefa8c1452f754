/** Implements `lastmile workload remove`. Like a freeze, the end of its certificates comes first and waits for no vote. */

import { compileLoadedPolicy } from '../../../../policy/decide/compile.ts';
import { withoutAlternatives } from '../../../../policy/rule/alternatives.ts';
import { removeYamlItem, removeYamlValues } from '../../../../policy/source/edit.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { messageOf } from '../../../base/unknown.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { requireDelivered, stepsText } from '../../broker-files/remaining-steps.ts';
import type { Answer } from '../../runner/answer.ts';
import type { Input } from '../../runner/runner.ts';
import { fields } from '../../shared/output.ts';
import { gainsField } from '../../shared/policy-gains.ts';
import { isSelfRenewing } from '../ca/authority/self-renewing.ts';
import { type Proposal, proposalText } from '../policy/proposal.ts';
import { findProfile, profileIdentity } from './client-files.ts';
import { otherHolders, planCutOff } from './end-certificates.ts';
import type { RemoveFlags } from './flags.ts';
import { type Instance, openInstance, planPolicy, rulePrefix } from './instance.ts';
import { ownCertificate } from './removed-files.ts';
import { planRenewal } from './renewal-setting.ts';

export async function removeWorkload(
  client: ControlClient,
  { args: { name }, flags, context }: Input<{ name: string }, RemoveFlags>,
): Promise<Answer> {
  const instance = await openInstance(context, flags.instance, client);
  const { own, spiffeId } = findWorkload(instance, name);
  const rules = own.map(({ id }) => id);
  const change = await planPolicy(instance, (text) =>
    withoutRules(withoutAlternatives(text, instance.rules, rules), instance, own),
  );
  const remainingRules = compileLoadedPolicy(change.loaded, '')
    .ownRules(spiffeId, { now: 0, clockDoubtMs: 0, evidence: [] })
    .map(({ id }) => id);
  const { dryRun = false, atOnce } = flags;
  const departure = { name, spiffeId, hasOwnRules: own.length > 0, hasOtherRules: remainingRules.length > 0 };
  const sharedWith = otherHolders(instance, departure);
  const isSole = sharedWith.length === 0;
  const endCertificates = isSole ? await planCutOff(instance, departure) : undefined;
  if (!dryRun) await endCertificates?.();
  const proposal = dryRun ? undefined : await change.apply(`remove the workload ${name}`, { atOnce });
  const { steps } = instance;
  const isPending = proposal !== undefined || steps.size > 0;
  const renews = isSole && isSelfRenewing(instance.config, spiffeId);
  if (renews && !dryRun) await endRenewal(instance, spiffeId);
  const { gains } = change;
  const text = fields([
    ['identity', spiffeId],
    [dryRun || isPending ? 'rules to remove' : 'removed rules', rules.join(', ') || 'none'],
    gainsField(gains),
    ['certificates', endCertificates && "end permanently, if Lastmile's CAs issued them"],
    ['renewal', renews ? 'turn off' : undefined],
    ['kept', keptText(sharedWith)],
  ]);
  const endsCertificates = endCertificates !== undefined;
  const changed = [rules.length, renews, endsCertificates].some(Boolean);
  const isBlocked = isSole && ownCertificate(findProfile(instance, name)?.certificate) !== undefined;
  const freeze = isBlocked ? '' : `; ${freezeAdvice(spiffeId)}`;
  const remaining = await remainingAccess(client, { spiffeId, remainingRules, isSole, isBlocked, dryRun });
  return {
    json: {
      name,
      spiffeId,
      rules,
      remainingRules,
      endsCertificates,
      sharedWith,
      gains,
      changed,
      dryRun,
      proposal,
      nextSteps: [...steps],
    },
    text: () => text + pendingText(proposal, steps),
    verdict() {
      const granted = `other rules still grant ${name} access: ${remainingRules.join(', ')}`;
      if (remaining === 'notable') context.warn?.(granted + freeze);
      if (isPending && !isBlocked) {
        context.warn?.(`${name} keeps its access until ${pendingEvent(proposal)}${freeze}`);
      }
      requireDelivered(instance, steps);
      if (remaining === 'open') {
        throw new CliError(EXIT.incomplete, granted, { advice: freezeAdvice(spiffeId) });
      }
    },
  };
}

function freezeAdvice(spiffeId: string): string {
  return `to block it now, run ${lastmile`freeze workload ${spiffeId} --reason removed`}`;
}

interface Removal {
  readonly spiffeId: string;
  readonly remainingRules: readonly string[];
  /** No other workload or person has the SPIFFE ID. */
  readonly isSole: boolean;
  /** The removal ends its certificate. */
  readonly isBlocked: boolean;
  readonly dryRun: boolean;
}

/** Returns `open` if the removed workload can still use keys under other rules. */
async function remainingAccess(
  client: ControlClient,
  removal: Removal,
): Promise<'none' | 'notable' | 'open'> {
  if (removal.remainingRules.length === 0) return 'none';
  if (removal.dryRun || removal.isBlocked || !removal.isSole) return 'notable';
  const { freezes } = await client.admin('ListFreezes', {});
  const isFrozen = freezes.some(({ kind, subject }) => kind === 'workload' && subject === removal.spiffeId);
  return isFrozen ? 'none' : 'open';
}

function findWorkload(instance: Instance, name: string): { own: Instance['rules']; spiffeId: string } {
  const own = instance.rules.filter(({ id, effect }) => id.startsWith(rulePrefix(name)) && effect !== 'deny');
  const spiffeId = own[0]?.workloads[0] ?? profileIdentity(instance, name);
  if (!spiffeId)
    throw new CliError(EXIT.failed, `no rule or client profile identifies a workload named ${name}`);
  const shared = own.find(({ workloads }) => workloads.some((id) => id !== spiffeId || id.includes('*')));
  if (shared)
    throw new CliError(EXIT.failed, `the rule ${shared.id} now covers other workloads too: edit it by hand`);
  return { own, spiffeId };
}

function keptText(sharedWith: readonly string[]): string {
  if (sharedWith.length === 0) return 'its keys';
  return `its keys and certificates, because its ID is shared with ${sharedWith.join(', ')}`;
}

async function endRenewal(instance: Instance, spiffeId: string): Promise<void> {
  try {
    await (await planRenewal(instance, [spiffeId], 'off')).apply();
  } catch (cause) {
    const problem = `its certificates have ended, but \`renewal.workloads\` still lists ${spiffeId}`;
    throw new CliError(EXIT.failed, `${problem}: ${messageOf(cause)}`, {
      advice: `fix that, and run ${lastmile`ca auto-renew ${spiffeId} --off`}`,
      cause,
    });
  }
}

function pendingEvent(proposal: Proposal | undefined): string {
  return proposal ? 'the proposal is activated' : 'the broker has the new policy';
}

function pendingText(proposal: Proposal | undefined, steps: ReadonlySet<string>): string {
  const text = proposal ? proposalText(proposal) : stepsText(steps);
  return text && `\n${text}`;
}

/** Also removes the named limits that only these rules list, because the loader refuses a limit without a rule. */
function withoutRules(text: string, { rules, platform }: Instance, removed: Instance['rules']): string {
  const listedBy = (some: Instance['rules']) => new Set(some.flatMap(({ limits = [] }) => limits));
  const unused = listedBy(removed).difference(listedBy(rules.filter((rule) => !removed.includes(rule))));
  const gone = Object.keys(platform['limits'] ?? {}).filter((name) => unused.has(name));
  const rest = removed.reduceRight(
    (edited, rule) => removeYamlItem(edited, 'rules', rules.indexOf(rule)),
    text,
  );
  return removeYamlValues(
    rest,
    gone.map((name) => ['limits', name]),
  );
}
