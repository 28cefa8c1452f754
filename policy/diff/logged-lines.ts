/** Reads the lines of format-diff.ts back from an audit entry, which any release may have written. */

import { compileScope } from '../rule/scope.ts';
import { markedGain } from './gain-ranks.ts';
import type { FoundGain } from './ranked-change.ts';

export interface AccessLine {
  /** The workload's own ID, or the patterns that cover it. */
  readonly workloads: string;
  /** `gains`, `loses`, or `keeps` for a change of conditions. */
  readonly change: string;
  /** The rest of the line, such as `sign with payments/jwt, by payments-signs`. */
  readonly what: string;
}

/** These start the marked sentences that only the search can make. */
export const WEAKER_KEYS_START = 'weaker settings apply to the keys ';
export const COMBINED_RULE_START = 'together with other rules, ';
export const BYPASS_START = 'around a quorum, ';
const SEARCHED_STARTS = [WEAKER_KEYS_START, COMBINED_RULE_START, BYPASS_START];

/** Entries without marked lines have this in place of a sentence. */
export const UNNAMED_GAIN: RegExp = /^somebody may gain by the change to (\S+) ?(.*)$/;
const PEOPLE_LINE = /^(somebody may gain by the change to )?(approver|group|role|governance|tenant)\b/;
const RULE_LIST = /, by (\S+(?:(?<=,) \S+)*)/;
const ACCESS_LINE = /^(spiffe:\S+(?: that are also spiffe:\S+)*) (gains|loses|keeps) (.+)$/;

function isAboutPeople(line: string): boolean {
  return PEOPLE_LINE.test(line) || markedGain(line) !== undefined;
}

/** Moves the marked gains, and the changes to approvers and roles, to the top. An indented line stays below its item. */
export function peopleFirst(lines: readonly string[]): string[] {
  const people: string[] = [];
  const others: string[] = [];
  let list = others;
  for (const line of lines) {
    if (!line.startsWith(' ')) list = isAboutPeople(line) || isCaveat(line) ? people : others;
    list.push(line);
  }
  return [...people, ...others];
}

/** True if the line says that the comparison is not complete. */
export function isCaveat(line: string): boolean {
  return /^(incomplete:|the policy before |the files have too many patterns)/.test(line);
}

/** Returns what `foundGains` returned for the change. */
export function loggedGains(lines: readonly string[]): FoundGain[] {
  return lines.flatMap((line) => workloadGain(line) ?? searchedItemGain(line) ?? []);
}

function workloadGain(text: string): FoundGain | undefined {
  const [, workloads, change, what = ''] = ACCESS_LINE.exec(text) ?? [];
  if (workloads === undefined || change !== 'gains') return undefined;
  return {
    rank: what.includes(' without approval, ') ? 'weaker control' : 'wider access',
    text,
    workloads: workloads.split(' that are also '),
    rules:
      RULE_LIST.exec(what)?.[1]
        ?.split(/[ ,:]+/)
        .filter(Boolean) ?? [],
  };
}

function searchedItemGain(line: string): FoundGain | undefined {
  if (isUnnamedSearchGain(line)) return { rank: 'wider access', text: line };
  const gain = markedGain(line);
  return SEARCHED_STARTS.some((start) => gain?.text.startsWith(start)) ? gain : undefined;
}

/** True if the line leaves out a gain that only a new search can put into words. */
export function isUnnamedSearchGain(line: string): boolean {
  const part = UNNAMED_GAIN.exec(line)?.[1];
  return part === 'key' || part === 'rule';
}

export function accessLinesOf(lines: readonly string[], spiffeId: string): AccessLine[] {
  const covers = (pattern: string): boolean => compileScope({ workloads: [pattern] })({ subject: spiffeId });
  return lines.flatMap((line) => {
    const [, workloads, change = '', what = ''] = ACCESS_LINE.exec(line) ?? [];
    return workloads?.split(' that are also ').every(covers) ? [{ workloads, change, what }] : [];
  });
}
