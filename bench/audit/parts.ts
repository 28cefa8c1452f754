/** Lists the audit log benchmarks by their `--only` names. */

import type { Row } from '../targets.ts';
import { appendRows } from './append.ts';
import { bundleRows } from './bundle.ts';
import { consoleRows } from './console.ts';
import { generatedLog } from './generated-log.ts';
import { impactRows } from './impact.ts';
import { monitorRows } from './monitor.ts';
import { indexRows, queryRows } from './queries.ts';
import { rollupRows } from './rollups.ts';
import { LARGEST, type Sized } from './size.ts';
import { startRows } from './start.ts';
import { storageCostRows } from './storage-cost.ts';

export const AUDIT_PARTS: Readonly<
  Record<string, (signal: AbortSignal, sized: Sized, program: string | undefined) => Promise<readonly Row[]>>
> = {
  'audit-generate': generationRows,
  'audit-monitor': monitorRows,
  'audit-index': indexRows,
  'audit-query': queryRows,
  'audit-bundle': bundleRows,
  'audit-impact': impactRows,
  'audit-console': consoleRows,
  'audit-rollups': rollupRows,
  'audit-append': appendRows,
  'audit-start': startRows,
  'audit-storage': storageCostRows,
};

/** Runs first, so it is the benchmark that generates the shared log. */
async function generationRows(signal: AbortSignal, sized: Sized): Promise<readonly Row[]> {
  const begun = performance.now();
  const { size } = await generatedLog(sized(LARGEST), signal);
  return [
    { measure: 'audit_generated_per_s', value: (size * 1000) / (performance.now() - begun), unit: '1/s' },
  ];
}
