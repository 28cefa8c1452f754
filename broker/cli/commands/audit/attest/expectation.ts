/** Reads the hardware source that an auditor expects of a broker. */

import { dirname, resolve } from 'node:path';
import { parseYamlSource } from '../../../../../policy/source/source.ts';
import { formatSourceIssue, type SourceIssue } from '../../../../../policy/source/source-issue.ts';
import { readSource } from '../../../../../policy/source/source-schema.ts';
import { messageOf } from '../../../../base/unknown.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { PINS } from '../../../../identity/hardware/claims.ts';
import type { HardwareSource } from '../../../../identity/hardware/source.ts';
import { isDefaultMeasurement } from '../../../../proto/default-measurements.ts';
import { checkHardware, hardwareSchema, toHardware } from '../../../../server/config/hardware.ts';
import { readHardwareSource } from '../../../../server/reload/hardware-files.ts';
import { readFileBytes } from '../../../input/files.ts';
import type { CliContext } from '../../../shared/context.ts';

const MAX_BYTES = 1 << 20;

/** Paths are relative to the file. @throws CliError with exit code 2, also if the source pins nothing */
export async function readExpectation(context: CliContext, file: string): Promise<HardwareSource> {
  const invalid = (issues: readonly SourceIssue[]) =>
    new CliError(EXIT.usage, issues.map(formatSourceIssue).join('; '));
  const parsed = parseYamlSource(await readFileBytes(context, file, MAX_BYTES), {
    file,
    maxBytes: MAX_BYTES,
  });
  if (!parsed.ok) throw invalid(parsed.issues);
  const read = readSource(parsed.source, hardwareSchema.omit({ spiffe_id: true }));
  if (!read.ok) throw invalid(read.issues);
  const { type, require, ek_file } = read.value;
  const issues: SourceIssue[] = [];
  checkHardware(
    [read.value],
    { trustDomain: '', trustDomains: [], issuers: [], administrators: [] },
    {
      // Each path starts with attestation.hardware[0].
      add: (path, message) => message && issues.push(parsed.source.issue(path.slice(3), message)),
    },
  );
  const isPinned = (claim: string) =>
    (claim === 'ek' && ek_file !== undefined) || require[claim]?.some(isDefaultMeasurement) === false;
  for (const claims of PINS[type].filter((list) => !list.some(isPinned)))
    issues.push(
      parsed.source.issue(
        [],
        `would accept anyone with such hardware; pin ${claims.join(' or ')} in \`require\`, without default values such as zeros`,
      ),
    );
  // A host can mask `chip_id` with zeros.
  if (type === 'snp' && !read.value.measures_workload && !require['chip_id']?.every((id) => /[^0]/.test(id)))
    issues.push(
      parsed.source.issue(
        [],
        'could accept other customers’ VMs, because the measurement often covers only firmware; pin the `chip_id` of your own machine, or set `measures_workload: true` if it covers the kernel and root file system',
      ),
    );
  if (issues.length > 0) throw invalid(issues);
  try {
    const config = toHardware(read.value, (path) => resolve(context.cwd, dirname(file), path));
    const { source, skipped } = await readHardwareSource(config, {
      profile: 'development',
      isolation: { uidBase: 0 },
    });
    for (const warning of skipped) context.warn?.(warning);
    return source;
  } catch (cause) {
    throw new CliError(EXIT.usage, `${file}: ${messageOf(cause)}`, { cause });
  }
}
