/** Check 4: the audit entry that a response names describes the result that it released. */

import type { Model } from './model.ts';
import { hasSucceeded, type Use } from './outcome.ts';
import { BUILT, DAILY, HOURLY_MAX, LIFETIME } from './terms.ts';

export function checkEntry(model: Model, use: Use): void {
  const { entry, host, workload, operation } = use;
  if (entry === undefined) return;
  const flaws = [...wrongFields(use), ...missingPayment(model, use)];
  if (flaws.length === 0) return;
  model.verdicts.violation(
    'false-answer',
    `${host} released ${operation} to ${workload}, but its entry ${flaws.join(', ')}: ${JSON.stringify(entry)}`,
  );
}

function wrongFields({ entry, workload, operation, response, result, key, retryOf }: Use): string[] {
  const { certificate, sshCertificate } = entry.detail ?? {};
  // A repeated claim only names the key that the first one took.
  const isRepeatedClaim = operation === 'claim-key' && retryOf !== undefined && entry.performed === 'no';
  const comparisons = {
    subject: [entry.subject, `spiffe://example.org/${workload}`],
    operation: [entry.operation, operation],
    outcome: [entry.reason ?? entry.performed, isRepeatedClaim ? 'no' : 'yes'],
    key: [entry.key ?? '', response.key ?? key],
    version: [entry.version, response.version],
    signature: [entry.output?.sha256, result.signature],
    serial: [(certificate ?? sshCertificate)?.serial, result.serial],
  };
  return Object.entries(comparisons)
    .filter(([, [logged, released]]) => released !== undefined && logged !== released)
    .map(([name]) => `lacks the ${name}`);
}

/** A retry that gets another JWT or certificate than before is a new use. */
function missingPayment({ retries }: Model, use: Use): string[] {
  const { entry, workload, operation, repeats, paidAt, at } = use;
  // An earlier try that failed may have paid for it.
  if (!BUILT.includes(operation) || repeats !== undefined || paidAt !== at) return [];
  // The first of several simultaneous tries is unknown.
  if (use.concurrent.filter(({ fields }) => fields === use.fields).length > 1) return [];
  if (!retries.before(use).some(hasSucceeded)) return [];
  const flaws = entry.repeats === undefined ? [] : ['calls new content a repeat'];
  const isLimited = workload in HOURLY_MAX || workload in DAILY || workload in LIFETIME;
  if (isLimited && entry.inputs?.charges === undefined) flaws.push('has no charges');
  return flaws;
}
