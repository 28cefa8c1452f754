/** Runs one seed: on one broker, each trial grows a policy edit by edit, and sends requests after each accepted edit. */

import { isDeepStrictEqual } from 'node:util';
import { stringify } from 'yaml';
import { randomFrom } from '../../fakes/runner/seed.ts';
import { trueTime } from '../deployment/virtual-time.ts';
import { Broker, type Path } from './broker.ts';
import { addRule, EDITS } from './edits.ts';
import { Generator } from './generator.ts';
import { type Breach, isDryRun, isForEmergencies, Judge, type Verdict } from './judge.ts';
import type { Result, Rule } from './rules.ts';
import { namedLimits, ruleEntry } from './text.ts';

const TRIALS = 10;
const EDITS_PER_TRIAL = 9;
const PAUSES_IN_MINUTES = [1, 7, 25, 70, 190, 430, 910];

export interface Report {
  /** How often each thing happened, such as `accepted: rename` or `signed: quorum`. */
  readonly counts: Record<string, number>;
  readonly violations: string[];
}

class Trial {
  readonly #broker: Broker;
  readonly #draw: Generator;
  readonly #report: Report;
  readonly #name: string;
  readonly #judge = new Judge();
  readonly #acceptedEdits: string[] = [];
  readonly #acceptedPolicies: Rule[][] = [];
  #rules: Rule[] = [];
  #hasFailed = false;

  constructor(broker: Broker, draw: Generator, report: Report, name: string) {
    this.#broker = broker;
    this.#draw = draw;
    this.#report = report;
    this.#name = name;
  }

  /** Stops at the first violation, because later ones may only follow from it. */
  async run(): Promise<void> {
    this.#draw.startTrial();
    this.#count('trials');
    if (!(await this.#broker.offer([], 'reload')))
      throw new Error('the broker refuses a policy without rules');
    for (let step = 0; step < EDITS_PER_TRIAL && !this.#hasFailed; step++) {
      if (!(await this.#offerEdit()) || this.#rules.length === 0) continue;
      await this.#sendRequests(this.#rules.at(-1));
      if (this.#draw.chance(0.6)) await this.#broker.pass(this.#draw.pick(PAUSES_IN_MINUTES) * 60_000);
      await this.#sendRequests(this.#draw.pick(this.#rules));
    }
  }

  #drawEdit(): { name: string; rules: Rule[] } {
    // A file may not have a dry run that has ended, so the operator enforces the rule.
    const current = this.#rules.map((rule) =>
      isDryRun(rule, trueTime()) ? rule : { ...rule, dryRunUntil: undefined },
    );
    const rules = structuredClone(current);
    const rule = this.#draw.pick(rules.filter(({ effect }) => effect === 'allow'));
    if (rule === undefined) {
      addRule(this.#draw, rules);
      return { name: 'add a rule', rules };
    }
    const name = this.#draw.pick(Object.keys(EDITS));
    EDITS[name](this.#draw, rules, rule, this.#acceptedPolicies);
    return isDeepStrictEqual(rules, current) ? this.#drawEdit() : { name, rules };
  }

  #drawPath(rules: readonly Rule[]): Path {
    if (this.#broker.changesOnlyTenant(rules) && this.#draw.chance(0.6)) return 'tenants apply';
    return this.#draw.chance(0.04) ? 'restart' : 'reload';
  }

  async #offerEdit(): Promise<boolean> {
    const { name, rules } = this.#drawEdit();
    const path = this.#drawPath(rules);
    const isAccepted = await this.#broker.offer(rules, path);
    const outcome = isAccepted ? 'accepted' : 'refused';
    this.#count(outcome, `${outcome}: ${name}`, `${outcome} by ${path}`);
    if (!isAccepted) return false;
    const limits = rules.flatMap((rule) => rule.limits);
    for (const old of this.#rules.flatMap((rule) => rule.limits)) {
      const isKept = ({ identity, per, zone }) =>
        identity === old.identity && per === old.per && zone === old.zone;
      if (!limits.some(isKept)) this.#judge.forgetExpired(old, trueTime());
    }
    this.#rules = rules;
    this.#acceptedPolicies.push(rules);
    this.#acceptedEdits.push(`${name} (${path})`);
    return true;
  }

  /** Repeats one caller, key and operation, so that limits run out and guards meet old values. */
  async #sendRequests(rule: Rule): Promise<void> {
    const target = this.#draw.target(rule);
    for (let left = this.#draw.pick([2, 4, 6]); left > 0 && !this.#hasFailed; left--) {
      const result = await this.#broker.request(this.#draw.request(target), (all) => this.#draw.pick(all));
      if (typeof result === 'string') {
        this.#count(`denied: ${result}`);
        continue;
      }
      const verdict = this.#judge.judge(this.#rules, result);
      const serving = this.#rules.find(({ id }) => id === result.rule);
      this.#count(
        'signed',
        ...[...featuresOf(verdict, serving, result)].map((feature) => `signed: ${feature}`),
      );
      if (verdict.breaches.length > 0) this.#fail(verdict.breaches[0], serving, result);
      // Votes are slow.
      if (result.votes.length > 0) left--;
    }
  }

  /** Prints only the broken rule and the one that served the request, which are nearly always a minimal policy. */
  #fail({ kind, rule }: Breach, serving: Rule, result: Result): void {
    this.#hasFailed = true;
    this.#count(`violation: ${kind}`);
    const rules = [...new Set([rule, serving])];
    const details = {
      'accepted edits': this.#acceptedEdits,
      result: { ...result, at: new Date(result.at) },
      limits: namedLimits(rules),
      rules: rules.map(ruleEntry),
    };
    const text = stringify(details, {
      aliasDuplicateObjects: false,
      collectionStyle: 'flow',
      lineWidth: 130,
    });
    this.#report.violations.push(`${this.#name}: a result breaks the ${kind} of ${rule.id}\n${text}`);
  }

  #count(...names: string[]): void {
    for (const name of names) this.#report.counts[name] = (this.#report.counts[name] ?? 0) + 1;
  }
}

/** Names what a result has exercised. */
function featuresOf({ binding, exceptions }: Verdict, serving: Rule, { at }: Result): Set<string> {
  const ofRule = (rule: Rule) => [
    rule.quorum && (rule.isTenants ? "tenant's quorum" : 'quorum'),
    rule.quorum?.waitMs && 'waiting period',
    rule.window && 'window',
    (rule.notBefore ?? rule.notAfter) && 'dates',
    rule.audiences && 'content constraint',
    [...rule.workloads, ...rule.keys].some((pattern) => pattern.includes('*')) && 'wildcard',
    ...(JSON.stringify(rule.when ?? {}).match(/(?<="field":")\w+/g) ?? []).map(
      (root) => `condition on ${root}`,
    ),
    ...rule.limits.map(({ name }) => (name === undefined ? 'inline limit' : 'named limit')),
    ...rule.guards.map(({ kind }) => `${kind} guard`),
  ];
  const features = [
    ...binding.flatMap(ofRule),
    ...exceptions.map((exception) => `exception for ${exception}`),
    binding.length > 1 && 'several rules',
    serving.isTenants && "tenant's rule",
    isForEmergencies(serving) && 'emergency rule',
    isDryRun(serving, at) && 'dry run',
  ];
  return new Set(features.filter(Boolean));
}

export async function runSeed(seed: number, report: Report, trace: (line: string) => void): Promise<void> {
  // The product adds jitter to its delays.
  Math.random = randomFrom(seed);
  const draw = new Generator(randomFrom(seed), trueTime);
  await using broker = new Broker(trace);
  await broker.setUp();
  for (let trial = 1; trial <= TRIALS; trial++) {
    trace(`trial ${trial}`);
    await new Trial(broker, draw, report, `seed ${seed}, trial ${trial}`).run();
  }
}
