/** Keeps encoding detection and lossy reads of users' files from coming back. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { productFiles, withoutComments } from './source-files.ts';

const ROOT = join(import.meta.dirname, '../..');
const DECODER = 'broker/base/decode.ts';

const WAYS = {
  detection:
    /\\ufeff|\b(0x)?(feff|fffe)'|=== 0x(feff|fffe|ef|fe)\b|\\xef\\xbb|\\xff\\xfe|'(utf-?16[lb]e|ucs-?2)'/i,
  'lossy read': /\breadFile(Sync)?\([^;]*?'utf-?8'/,
};

const ALLOWED = {
  detection: [
    // The format stores its names in UTF-16.
    'broker/evidence/find/signed-files/msi.ts',
    // These only name, refuse or hide a mark.
    'broker/cli/shared/output.ts',
    'broker/common/text/encoded-bytes.ts',
    'broker/base/pasted.ts',
    'policy/source/source.ts',
  ],
  'lossy read': [
    // Files that Lastmile ships or writes.
    'broker/api/egress/child/queue.ts',
    'broker/api/gateway/child/page-files.ts',
    'broker/cli/commands/demo/tour/instance.ts',
    'broker/cli/commands/demo/tour/session.ts',
    'broker/cli/commands/init/kubernetes.ts',
    'broker/cli/commands/init/systemd.ts',
    'broker/client/agent/main.ts',
    'broker/common/telemetry/version.ts',
    'broker/identity/bundles/bundle-endpoint.ts',
    'broker/server/backup/target.ts',
    'broker/server/dev/instance.ts',
    'broker/server/recovery/restored.ts',
    'broker/server/status/last-backup.ts',
    'broker/server/upgrade/window.ts',
    'broker/server/wiring/emergency-uses.ts',
    'hsm-adapters/pkcs11/doctor/token-init.ts',
    'hsm-adapters/supervisor/pin-custody.ts',
    // The system's tables.
    'broker/cli/commands/pin/unseal.ts',
    'broker/cli/commands/tokens/pin-file/refusals.ts',
    'broker/server/preconditions.ts',
    'broker/server/wiring/process-table.ts',
    'hsm-adapters/processes/isolation.ts',
    // A module's own configuration, whose encoding is the vendor's choice.
    'broker/cli/commands/doctor/host.ts',
    'hsm-adapters/pkcs11/worker/nethsm-config.ts',
    'hsm-adapters/supervisor/token-files.ts',
  ],
};

it.each(Object.entries(WAYS))('only the listed files go around `decodeText`: %s', (way, pattern) => {
  const found = productFiles(ROOT)
    .filter((path) => path !== DECODER)
    .filter((path) => pattern.test(withoutComments(readFileSync(join(ROOT, path), 'utf8'))));
  expect(found.sort()).toEqual(ALLOWED[way].toSorted());
});

it.each([
  "text.replace(/^\\ufeff/, '');",
  'if (bytes[0] === 0xff || bytes[0] === 0xfe) return;',
  "if (mark === 'fffe') return;",
  "new TextDecoder('utf-16le');",
  "await readFile(join(directory, name), 'utf8');",
])('notices %s', (source) => {
  expect(Object.values(WAYS).some((pattern) => pattern.test(source))).toBe(true);
});
