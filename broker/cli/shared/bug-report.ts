/** Builds the file of `doctor --report`. It copies only listed fields, because free text can quote a secret. */

import { arch, release, type } from 'node:os';
import { basename } from 'node:path';
import { isPlaceholderSerial } from '../../../hsm-adapters/adapter.ts';
import type { DoctorOptions, DoctorReport } from './doctor-report.ts';

/** PKCS#11 names, vendor codes, signals and fixed phrases. Paths, labels and a module's own output never match. */
const SAFE_WORDS =
  /\b(C_[A-Z][A-Za-z]+|CK[AKMR]_[A-Z0-9_]+|0x8[0-9a-f]{7}|SIG(SEGV|ABRT|BUS|ILL|FPE|KILL)|crashed|hung|cannot load the module|may not (read|enter|write)|does not exist|no token matches|tokens match)\b/g;

/** Drops a crashed module's last output line, which follows the exit status. */
const safeWords = (text: string | undefined): readonly string[] | undefined =>
  text?.replace(/\((SIG[A-Z]+|exit code \d+): .*/s, '$1').match(SAFE_WORDS) ?? undefined;

export function bugReport(version: string, options: DoctorOptions, outcome: DoctorReport | Error): object {
  const head = {
    format: 'lastmile-doctor-report-v1',
    lastmile: version,
    node: process.version,
    system: `${type()} ${release()} ${arch()}`,
  };
  if (outcome instanceof Error)
    return {
      ...head,
      module: options.module && basename(options.module),
      error: safeWords(outcome.message) ?? [],
    };
  const { library, profile, examined, verdict } = outcome;
  return {
    ...head,
    module: basename(outcome.module),
    library,
    profile: { name: profile.name, chosen: profile.chosen },
    overrides: outcome.overrides,
    unreadablePaths: outcome.closed.length,
    silentSlots: outcome.silentSlots.map(safeWords),
    tokens: outcome.tokens.map(
      ({ manufacturer, model, firmware, initialised, serial, maxSessions, mechanisms }) => ({
        manufacturer,
        model,
        firmware,
        initialised,
        hasSerial: !isPlaceholderSerial(serial),
        maxSessions,
        mechanisms,
      }),
    ),
    verdict: verdict && {
      ...verdict,
      // An error can quote the label or CKA_ID of an existing key.
      algorithms: verdict.algorithms.map((one) => ({ ...one, why: safeWords(one.why) })),
    },
    examined: examined && {
      login: examined.login,
      loginDetail: safeWords(examined.loginDetail),
      sessions: examined.sessions,
      // These describe only doctor's own test keys.
      algorithms: examined.algorithms,
      wrapping: examined.wrapping,
      logKey: examined.logKey,
      quirks: examined.quirks,
      loads: examined.loads,
      keysLeft: examined.left.length,
      end: examined.end,
      step: examined.end === 'failed' ? undefined : examined.endDetail?.split(' (')[0],
      endDetail: safeWords(examined.endDetail),
    },
  };
}
