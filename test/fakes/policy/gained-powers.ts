/** Asks the access model which powers a change adds, and finds each among a request's sentences. Knows no diff. */

import { requiredApprovalRules } from '../../../policy/decide/rule-quorum.ts';
import { AccessModel } from '../../../policy/review/access-model.ts';
import { ROLE_METHODS } from '../../../policy/schema/vocabulary.ts';
import { GUARDED_METHODS, KEYS, load, OPERATIONS, OPERATORS, OWNERS, WORKLOADS } from './policy-requests.ts';

export interface Power {
  readonly kind: 'call' | 'own' | 'vote' | 'use' | 'fewer votes' | 'destroy sooner';
  readonly holder?: string;
  /** A method, an operation, or `policy`. */
  readonly action: string;
  readonly key?: string;
  readonly isDangerous?: boolean;
}

interface Sentence {
  readonly text: string;
  readonly isDangerous: boolean;
}

const DANGEROUS = ['Admin.ActivatePolicy', 'Admin.DestroyKeyVersion', 'policy'];
const DAY_MS = 86_400_000;

function covers(pattern: string, name: string): boolean {
  const source = RegExp.escape(pattern).replaceAll('\\*\\*', '.+').replaceAll('\\*', '[^/]+');
  return new RegExp(`^${source}$`).test(name);
}

const modelOf = (text: string) => new AccessModel(load(text), { abilities: [], frozen: [], now: 0 });

function* calls({ policy }: AccessModel): Generator<Power> {
  for (const holder of [...OPERATORS, ...OWNERS]) {
    for (const action of ROLE_METHODS) {
      const { effect, scope, tenant } = policy.decideMethod({ spiffeId: holder, method: action });
      if (effect !== 'allow') continue;
      const keys = KEYS.filter((key) => scope?.keys?.some((pattern) => covers(pattern, key)) ?? true);
      const isDangerous = DANGEROUS.includes(action);
      yield* keys.map((key) => ({ kind: tenant ? 'own' : 'call', holder, action, key, isDangerous }));
    }
  }
}

/** Each of an approver's keys votes, so a new key is a new power. */
function* votes(model: AccessModel): Generator<Power> {
  for (const { rule, approvers } of model.approvals()) {
    const { actions, keys } = model.guardedBy(rule);
    const named = KEYS.filter((key) => keys.length === 0 || keys.some((pattern) => covers(pattern, key)));
    const subjects = actions.flatMap((action) => named.map((key) => ({ action, key })));
    for (const { id: holder } of approvers) {
      for (const subject of rule === 'governance' ? [{ action: 'policy' }] : subjects) {
        for (const { publicKey } of model.policy.approvers.get(holder).keys)
          yield {
            kind: 'vote',
            holder,
            ...subject,
            publicKey,
            isDangerous: DANGEROUS.includes(subject.action),
          };
      }
    }
  }
}

function* uses({ policy }: AccessModel): Generator<Power> {
  for (const holder of WORKLOADS)
    for (const key of KEYS)
      yield* policy.usableOperations(holder, key).map((action) => ({ kind: 'use', holder, action, key }));
}

function* fewerVotes(old: AccessModel, next: AccessModel): Generator<Power> {
  const fewer = { kind: 'fewer votes', isDangerous: true } as const;
  const isFewer = (needed: (model: AccessModel) => number) => needed(next) < needed(old);
  const callers = (action: string, key: string) =>
    [...calls(next).filter((one) => one.action === action && one.key === key)].map(({ holder }) => holder);
  if (isFewer(({ policy }) => policy.governance?.approvals ?? 0)) {
    const voters = next.approvals().find(({ rule }) => rule === 'governance')?.approvers;
    const holders = voters?.map(({ id }) => id) ?? [
      'administrators',
      ...callers('Admin.ActivatePolicy', KEYS[0]),
    ];
    yield* holders.map((holder) => ({ ...fewer, holder, action: 'policy' }));
  }
  for (const key of KEYS) {
    for (const action of GUARDED_METHODS) {
      if (!isFewer(({ policy }) => requiredApprovalRules(policy, action, key)[0]?.quorum.approvals ?? 0))
        continue;
      yield* ['administrators', ...callers(action, key)].map((holder) => ({ ...fewer, holder, action, key }));
    }
  }
  for (const use of uses(next)) {
    const { holder, key, action } = use;
    const needed = (model: AccessModel) => {
      const [rule] = model.policy.allowRuleIds(holder, key, action);
      return model.ruleNamed(rule)?.dynamic?.quorum?.approvals ?? 0;
    };
    if (OPERATIONS.includes(action) && isFewer(needed)) yield { ...use, kind: 'fewer votes' };
  }
}

function* soonerDestruction(old: AccessModel, next: AccessModel): Generator<Power> {
  const delay = ({ loaded }: AccessModel, key: string) =>
    loaded.keys.find(({ keys }) => keys.some(({ text }) => covers(text, key)))?.destroyAfterMs ?? 30 * DAY_MS;
  for (const key of KEYS.filter((one) => delay(next, one) < delay(old, one)))
    yield { kind: 'destroy sooner', action: '`destroyAfter`', key, isDangerous: true };
}

export function gainedPowers(before: string, after: string): Power[] {
  const old = modelOf(before);
  const next = modelOf(after);
  const powersOf = (model: AccessModel) => [...calls(model), ...votes(model), ...uses(model)];
  const held = new Set(powersOf(old).map((power) => JSON.stringify(power)));
  const added = powersOf(next).filter((power) => !held.has(JSON.stringify(power)));
  return [...added, ...fewerVotes(old, next), ...soonerDestruction(old, next)];
}

const VERBS: Record<Power['kind'], RegExp> = {
  call: / can call /,
  own: / can create, rotate and destroy /,
  vote: / can approve /,
  use: / gains /,
  'fewer votes': /votes| gains wider |instead of \d approvals/,
  'destroy sooner': /whoever destroys/,
};

/** Returns the powers for which no one sentence has the holder, the action, the key and the danger. */
export function unnamed(powers: readonly Power[], sentences: readonly Sentence[]): Power[] {
  const covering = new Map<string, boolean>();
  const names = (text: string, name: string | undefined) =>
    name === undefined ||
    covering.getOrInsertComputed(`${name} ${text}`, () =>
      text.split(/[,;:]? /).some((word) => covers(word, name)),
    );
  return powers.filter(
    ({ kind, holder, action, key, isDangerous }) =>
      !sentences.some(({ text, isDangerous: isMarked }) => {
        if (!VERBS[kind].test(text) || (isDangerous && !isMarked)) return false;
        const namesAction = kind === 'own' || names(text, action);
        return namesAction && names(text, holder) && (text.includes('every key') || names(text, key));
      }),
  );
}
