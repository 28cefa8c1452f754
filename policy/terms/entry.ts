/** Defines what the table requires for each field of a rule. */

import type { Window } from '../rule/windows.ts';
import type { RuleDocument, WrittenPolicy } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import type { Direction, Table } from './direction.ts';
import type { RuleContext, Term } from './term.ts';

export type Approver = NonNullable<WrittenPolicy['approvers']>[number];
export type Replace<T, Fields> = Omit<NonNullable<T>, keyof Fields> & {
  [F in keyof Fields]?: Fields[F] | undefined;
};
export type WrittenRule = NonNullable<WrittenPolicy['rules']>[number];

/** A rule's fields as the diff compares them, with the definitions that they refer to. */
export type ComparedFields = Replace<
  Partial<WrittenRule>,
  {
    windows: readonly Window[];
    limits: readonly (NonNullable<WrittenPolicy['limits']>[string] & { name?: string })[];
    quorum: Replace<WrittenRule['quorum'], { of: Record<string, Approver> }>;
    certificate: Replace<WrittenRule['certificate'], { profiles: string[] }>;
  }
>;

/** The combinators for nested values, which `diff/direction.ts` supplies because the diff is in a higher layer. */
interface Combinators {
  readonly irrelevant: Direction<unknown>;
  /** Compares the members of a quorum's groups. */
  readonly approvers: Direction<Record<string, Approver>>;
  fields<T>(table: Table<NoInfer<T>>): Direction<T>;
  eachKept<T>(item: Direction<NoInfer<T>>): Direction<readonly T[]>;
  withDefault<T>(preset: NoInfer<T>, direction: Direction<NoInfer<T>>): Direction<T>;
}

/** Requires an entry for every field of `Rule`, including the optional ones. */
export type FieldTable<Rule> = {
  readonly [Field in keyof Rule & string]: EntryOf<Field> & {
    /** The change of the field that is safe. The diff reports every other change as a gain. */
    readonly direction: (combinators: Combinators) => Direction<NonNullable<Rule[Field]>>;
  };
};

/** The fields that are no term. The list is closed, so that any new field needs a term. */
interface Roles {
  id: Label;
  owner: Label;
  description: Label;
  'except-operations': Label;
  effect: Selector;
  workloads: Selector;
  keys: Selector;
  operations: Selector;
  algorithms: Selector;
  'dormant-after': Setting;
  freshness: Setting;
  'other-regions': Setting;
  alternatives: Setting;
}

type EntryOf<Field extends string> = Field extends keyof Roles ? Roles[Field] : TermEntry<Field>;

/** Names or describes the rule. */
interface Label {
  readonly role: 'label';
}

/** Selects requests. The indexes match it, and the result is cached. */
interface Selector {
  readonly role: 'selector';
}

/** Depends on the broker's state or on other rules, and not on the request. It is a field of `LoadedRule`. */
interface Setting extends Restriction {
  readonly role: 'setting';
}

interface Restriction {
  /** True only if adding the field to an allow rule can never allow more. Such a change then counts as restrictive. */
  readonly addingRestricts: boolean;
  /** True if the broker keeps state for it under the rule's id, so that a copy of the rule may allow more. */
  readonly keepsState: boolean;
}

export interface TermEntry<Field extends string> extends Restriction {
  readonly term: Term<Field, never>;
  /** The schema's default, if it means that the rule lacks the term. */
  readonly unset?: string;
  /** Reports invalid patterns and expressions in the field, before any term is loaded. */
  checkSyntax?(rule: RuleDocument, at: YamlPath, context: RuleContext): void;
  /** Replaces the usual error if the term's `deny` is `refused`. */
  refuseInDenyRule?(name: string, at: YamlPath, report: Report): void;
}
