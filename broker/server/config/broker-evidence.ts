/** Defines `broker.evidence` in lastmile.yaml. */

import { z } from 'zod';
import type { BrokerEvidenceSource } from '../../api/control/audit/broker-attestation-service.ts';
import { commandName } from '../../base/command-hint.ts';
import { HARDWARE_KINDS } from '../../base/hardware-kinds.ts';
import { path, program } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, setting } from '../../common/config/setting.ts';

const evidence = group({
  from: setting(z.enum(['tpm', 'command']), {
    description: 'A TPM 2.0 through tpm2-tools, or a program.',
    reload: LIVE,
    security: rules.ANY,
  }),
  tcti: setting(z.string().min(1).max(1024).optional(), {
    description: 'For `tpm`: the device. Defaults to `device:/dev/tpmrm0`.',
    reload: LIVE,
    security: rules.ANY,
  }),
  ek_certificate_file: setting(path('roots').optional(), {
    description: 'For `tpm`: a PEM file with an EK certificate that the TPM does not store, and its issuers.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
  endorsement_password_file: setting(path('password').optional(), {
    description: 'For `tpm`: a file with the password of the endorsement hierarchy.',
    reload: LIVE,
    security: rules.OWN_CREDENTIAL,
  }),
  kind: setting(z.enum(HARDWARE_KINDS).exclude(['tpm']).optional(), {
    description: 'For `command`: the kind of evidence.',
    reload: LIVE,
    security: rules.ANY,
  }),
  command: setting(program('hook').optional(), {
    description:
      'For `command`: the path and arguments of a program that reads `LASTMILE_BINDING` (hex) and prints the evidence. It runs as the broker’s user, without a shell.',
    reload: LIVE,
    security: rules.COMMAND,
  }),
}).superRefine(({ from, ...settings }, context) => {
  const ofCommand = ['kind', 'command'];
  for (const key of Object.keys(settings))
    if (ofCommand.includes(key) !== (from === 'command'))
      context.addIssue({ code: 'custom', path: [key], message: `does not apply to \`from: ${from}\`` });
  if (from === 'command' && !ofCommand.every((key) => key in settings))
    context.addIssue({ code: 'custom', message: '`from: command` needs `kind` and `command`' });
});

export const brokerEvidenceSchema = setting(evidence.optional(), {
  description: `The source of the broker’s own hardware evidence, for ${commandName('audit attest-broker')}. Disabled if omitted.`,
  reload: LIVE,
  security: rules.REMOVING_WEAKENS,
});

export function toBrokerEvidence(
  written: z.output<typeof evidence>,
  at: (path: string) => string,
): BrokerEvidenceSource {
  const {
    kind,
    command,
    tcti,
    ek_certificate_file: certificate,
    endorsement_password_file: password,
  } = written;
  if (kind && command) return { kind, command: command.with(0, at(command[0]!)) };
  return {
    kind: 'tpm',
    tcti,
    ekCertificateFile: certificate && at(certificate),
    endorsementPasswordFile: password && at(password),
  };
}
