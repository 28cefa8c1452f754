import { expect, it } from 'vitest';
import { brokerEvidenceSchema } from './broker-evidence.ts';

it.each([
  [{ from: 'tpm', kind: 'nitro', command: ['/bin/evidence'] }, 'does not apply'],
  [{ from: 'command', kind: 'nitro' }, 'needs `kind` and `command`'],
])('rejects %j, which would select another source than it names', (settings, message) => {
  expect(() => brokerEvidenceSchema.parse(settings)).toThrow(message);
});
