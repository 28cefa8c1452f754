/** Measures `impact_s_10m`: the slowest of four impact reports over six weeks, using the broker's index. */

import { claimDimension } from '../../broker/audit/query/dimensions.ts';
import { countAll } from '../../broker/audit/query/queries.ts';
import { assessImpact } from '../../broker/incident/impact/impact.ts';
import type { ImpactQuery } from '../../broker/incident/impact/report.ts';
import type { Row } from '../targets.ts';
import { generatedLog } from './generated-log.ts';
import { LARGEST, type Sized, sizeName } from './size.ts';
import { workloadName } from './traffic.ts';

export async function impactRows(signal: AbortSignal, sized: Sized): Promise<readonly Row[]> {
  const size = sized(LARGEST);
  const generated = await generatedLog(size, signal);
  await using opened = new AsyncDisposableStack();
  const log = opened.adopt(await generated.open(), (open) => open.close());
  const questions = log.reader.queries({ signal });
  const runs = await countAll(questions, { issuer: 'github' }, [claimDimension('github', 'run_id')]);
  const knownGood = new Set(runs.groups.slice(3).map(({ values }) => values[0]!));
  const cases: Readonly<Record<string, Omit<ImpactQuery, 'limit'>>> = {
    // An eighth of the log.
    workload: { suspects: [{ kind: 'workload', name: workloadName(0) }] },
    data_keys: { suspects: [{ kind: 'workload', name: workloadName(4) }] },
    known_good: { suspects: [{ kind: 'issuer', name: 'github' }], split: { claim: 'run_id', knownGood } },
    // Half of the log, and every key.
    firmware: { suspects: [{ kind: 'firmware', name: '<2.1' }] },
  };
  const rows: Row[] = [];
  for (const [name, query] of Object.entries(cases)) {
    const begun = performance.now();
    const [assessed] = await assessImpact(
      [{ origin: '', log: questions }],
      { ...query, since: new Date(generated.from).toISOString(), limit: 50 },
      generated.to,
    );
    const { report } = assessed!;
    // In the largest log, the firmware case has more decryptions than a report examines by default.
    if (report.uses === 0 || report.gaps.some((gap) => !String(gap).includes('--examine'))) {
      throw new Error(`the report on ${name} is empty or incomplete: ${report.gaps}`);
    }
    rows.push({
      measure: `impact_s_${sizeName(size)}_${name}`,
      value: (performance.now() - begun) / 1000,
      unit: 's',
    });
  }
  return [
    ...rows,
    { measure: `impact_s_${sizeName(size)}`, value: Math.max(...rows.map(({ value }) => value)), unit: 's' },
  ];
}
