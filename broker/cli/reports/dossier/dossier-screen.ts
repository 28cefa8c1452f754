/** Summarizes a key dossier for one screen. */

import { textsOf } from '../../../audit/history/verdict.ts';
import { tokenName } from '../../../evidence/reports/dossier/assess.ts';
import {
  attestationSummary,
  keyStatement,
  NO_PUBLIC_KEY,
  NOT_COVERED,
} from '../../../evidence/reports/dossier/attestation-text.ts';
import type { Attestation } from '../../../evidence/reports/dossier/attested-versions.ts';
import { type Dossier, VERDICTS } from '../../../evidence/reports/dossier/dossier-document.ts';
import { changeLine, isRollback, rollbacksFirst } from '../../../evidence/reports/key-changes.ts';
import { someOf } from '../../../evidence/shared/lists.ts';
import type { Screen } from '../../shared/screen.ts';

export function dossierScreen(dossier: Dossier): Screen {
  const { key, verdict, concerns, unproven, versions, events, users, reconciliation } = dossier;
  const { attestation, attestationFiles } = dossier;
  const hasEvidence = attestationFiles.length > 0;
  const rollbacks = events.filter(isRollback).length;
  return {
    gaps: textsOf(dossier.gaps),
    conclusion: [
      `${key}: ${VERDICTS[verdict]}`,
      ...(hasEvidence ? [`${attestationSummary(attestation)} ${NOT_COVERED}`] : []),
    ],
    lists: [
      { title: 'Concerns', items: concerns.map(({ text }) => text), least: 2 },
      { title: 'Key attestation', items: hasEvidence ? attestationLines(attestation) : [], least: 2 },
      {
        title: `Custody and lifecycle, ${rollbacks > 0 ? 'rollbacks and then the ' : ''}newest first`,
        items: rollbacksFirst(events).map(eventLine),
        least: 3,
      },
      { title: 'What this dossier cannot prove', items: unproven },
    ],
    summary: [
      ['Versions', someOf(newestVersions(versions), 5)],
      ['Tokens', someOf(reconciliation.map(({ serial }) => tokenName(dossier, serial)))],
      ['Users', someOf(users.map(({ workload }) => workload))],
    ],
    details: 'each version, self-test, use and denial, and the limits of any dossier',
  };
}

/** Puts the versions that are not attested first, and then the newest. */
function attestationLines({ versions }: Attestation): string[] {
  return versions
    .toSorted(
      (one, other) => Number(one.isAttested) - Number(other.isAttested) || other.version - one.version,
    )
    .flatMap(({ version, keys }) => {
      const statements = keys.length === 0 ? [NO_PUBLIC_KEY] : keys.map(keyStatement);
      return statements.map((statement) => `Version ${version}. ${statement}`);
    });
}

function newestVersions(versions: Dossier['versions']): string[] {
  return versions
    .toSorted((one, other) => other.version - one.version)
    .map(({ version, state }) => `${version} (${state})`);
}

function eventLine(event: Dossier['events'][number]): string {
  const { outcome, error, approvers, reason } = event;
  const names = approvers.map(({ approver }) => approver).join(', ');
  const line = changeLine(event, [reason, names && `approved by ${names}`].filter(Boolean).join('; '));
  return outcome === 'done' && !error ? line : `[${error ?? outcome}] ${line}`;
}
