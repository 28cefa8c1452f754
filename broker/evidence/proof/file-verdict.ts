/** Gives the gate's verdict on one file. */

import { type ApprovedFile, checkRelease, GateRefusal, type Release } from './gate.ts';
import type { Trust } from './trust-file.ts';

export interface Passed {
  readonly name: string;
  readonly approved: ApprovedFile;
}

export interface Refused {
  readonly name: string;
  readonly problem: string;
}

export type Verdict = Passed | Refused;

export const isPassed = (verdict: Verdict): verdict is Passed => 'approved' in verdict;
export const isRefused = (verdict: Verdict): verdict is Refused => 'problem' in verdict;

export async function judgeFile(name: string, release: Release, trust: Trust): Promise<Verdict> {
  try {
    return { name, approved: await checkRelease(release, trust) };
  } catch (error) {
    if (error instanceof GateRefusal) return { name, problem: error.message };
    throw error;
  }
}
