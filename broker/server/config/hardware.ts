/** Defines and validates `attestation.hardware` in lastmile.yaml. */

import { z } from 'zod';
import { quoteSource } from '../../../policy/source/source-issue.ts';
import { HARDWARE_KINDS } from '../../base/hardware-kinds.ts';
import type { FileFinding, Findings } from '../../common/config/file-checks.ts';
import { path } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { GOVERNED, group, setting } from '../../common/config/setting.ts';
import { itemName } from '../../common/config/values.ts';
import { claimNames, PINS, SNP_HEX_DIGITS, SNP_PLATFORM_FLAGS } from '../../identity/hardware/claims.ts';
import { checkIdTemplate, fillTemplate, templatesOverlap } from '../../identity/oidc/id-template.ts';
import type { Issuer } from '../../identity/oidc/issuer.ts';
import { isDefaultMeasurement } from '../../proto/default-measurements.ts';

/** Every status that Intel defines, except `Revoked`. */
const TCB_STATUSES = [
  'UpToDate',
  'SWHardeningNeeded',
  'ConfigurationNeeded',
  'ConfigurationAndSWHardeningNeeded',
  'OutOfDate',
  'OutOfDateConfigurationNeeded',
  'TDRelaunchAdvised',
  'TDRelaunchAdvisedConfigurationNeeded',
] as const;

const PATCH_LEVEL: rules.Security = { ...rules.LOWER_WEAKENS, unset: 0 };
const patchLevel = z.int().min(0).max(255);

const minTcb = group({
  bootloader: setting(patchLevel, {
    description: 'The lowest patch level of the boot loader.',
    reload: GOVERNED,
    security: PATCH_LEVEL,
  }),
  tee: setting(patchLevel, {
    description: 'The lowest patch level of the secure processor’s operating system.',
    reload: GOVERNED,
    security: PATCH_LEVEL,
  }),
  snp: setting(patchLevel, {
    description: 'The lowest patch level of the SNP firmware.',
    reload: GOVERNED,
    security: PATCH_LEVEL,
  }),
  microcode: setting(patchLevel, {
    description: 'The lowest patch level of the microcode.',
    reload: GOVERNED,
    security: PATCH_LEVEL,
  }),
  fmc: setting(patchLevel.optional(), {
    description: 'The lowest patch level of the FMC firmware, which only Turin reports.',
    reload: GOVERNED,
    security: PATCH_LEVEL,
  }),
});

const requiredClaims = z.record(z.string().max(64), z.array(z.string().min(1).max(256)).min(1).max(4096));

export const hardwareSchema = group({
  name: setting(itemName(), {
    description: 'The issuer name of this source in rules, audit entries and freezes.',
    reload: GOVERNED,
    security: rules.ITEM_NAME,
  }),
  type: setting(z.enum(HARDWARE_KINDS), {
    description: 'The kind of evidence: TPM 2.0, AWS Nitro Enclaves, Intel SGX, Intel TDX or AMD SEV-SNP.',
    reload: GOVERNED,
    security: rules.ANY,
  }),
  roots: setting(path('roots').optional(), {
    description:
      'A PEM file with the trusted roots, reloaded when it changes. Required for `tpm`, unless `ek_certificate` is `optional`. For other types, it replaces the vendor’s pinned root.',
    reload: GOVERNED,
    security: rules.TRUST_FILE,
  }),
  intermediates: setting(path('roots').optional(), {
    description:
      'For `tpm`: a PEM file with the CAs between `roots` and the EK certificates. For `snp`: AMD’s certificate chain, if clients do not send it.',
    reload: GOVERNED,
    security: rules.TRUST_FILE,
  }),
  ek_file: setting(path('ek-list').optional(), {
    description:
      'For `tpm`: a file with the only accepted EKs, one SHA-256 fingerprint on each line, reloaded when it changes.',
    reload: GOVERNED,
    security: { ...rules.REMOVING_WEAKENS, isTrustFile: true },
  }),
  ek_certificate: setting(z.enum(['required', 'allow-expired', 'optional']).optional(), {
    description:
      'For `tpm`: `required`, the default, needs a current chain to `roots`. `allow-expired` ignores the end dates of that chain. `optional` checks no certificate, and accepts only the EKs in `ek_file` or `require.ek`.',
    reload: GOVERNED,
    security: {
      ...rules.strongestFirst('required', 'allow-expired', 'optional'),
      unset: 'required',
    },
  }),
  pcrs: setting(z.array(z.int().min(0).max(31)).min(1).max(16).optional(), {
    description:
      'The PCRs that become claims. Defaults to 0 to 7 for `tpm`, and to 0 to 4 and 8 for `nitro`.',
    reload: GOVERNED,
    security: rules.ANY_MEMBER,
  }),
  tcb_statuses: setting(z.array(z.enum(TCB_STATUSES)).min(1).optional(), {
    description: 'For `sgx` and `tdx`: the accepted TCB statuses. Defaults to `UpToDate`.',
    reload: GOVERNED,
    security: { ...rules.MORE_WEAKENS, unset: ['UpToDate'] },
  }),
  collateral: setting(z.array(path('collateral')).max(16).optional(), {
    description:
      'For `sgx` and `tdx`: JSON files with DCAP collateral, one for each platform, reloaded when they change. Without them, the client sends the collateral.',
    reload: GOVERNED,
    // Vendors sign and regularly refresh collateral and CRLs, so both compare by source.
    security: rules.ANY_MEMBER,
  }),
  min_tcb: setting(minTcb.optional(), {
    description: 'Required for `snp`: the oldest accepted firmware.',
    reload: GOVERNED,
    security: rules.REMOVING_WEAKENS,
  }),
  vmpl: setting(z.int().min(0).max(3).optional(), {
    description: 'For `snp`: the report’s privilege level. Defaults to 0.',
    reload: GOVERNED,
    security: { ...rules.ANY, unset: 0 },
  }),
  crls: setting(z.array(path('collateral')).min(1).max(16).optional(), {
    description: 'For `snp`: files with one of AMD’s CRLs each, in DER or PEM, reloaded when they change.',
    reload: GOVERNED,
    security: rules.FEWER_WEAKENS,
  }),
  measures_workload: setting(z.boolean().optional(), {
    description: 'For `snp`: confirms that the measurement covers more than firmware. `spiffe_id` needs it.',
    reload: GOVERNED,
    security: rules.ON_WEAKENS,
  }),
  require: setting(requiredClaims.default({}), {
    description:
      'Required claims, each with a list of allowed values in quotes. Measurements are lower-case hex.',
    reload: GOVERNED,
    security: rules.REQUIRED_CLAIMS,
  }),
  spiffe_id: setting(z.string().max(1024).optional(), {
    description:
      'A template that gives an identity to a workload without an SVID or a JWT, such as `spiffe://example.org/machine/{ek}`. The template or `require` must pin an EK or a measurement.',
    reload: GOVERNED,
    security: rules.ADDING_WEAKENS,
  }),
});

type Written = z.infer<typeof hardwareSchema>;

/** A source whose files are not read yet. Paths are absolute. */
export type HardwareConfig = ReturnType<typeof toHardware>;

const DEFAULT_PCRS = { tpm: [0, 1, 2, 3, 4, 5, 6, 7], nitro: [0, 1, 2, 3, 4, 8], sgx: [], tdx: [], snp: [] };
const DIGEST_CLAIM = /^(ek|pcr\d+|mrenclave|mrsigner|mrtd|rtmr\d)$/;
const APPLIES_TO = {
  intermediates: ['tpm', 'snp'],
  ek_file: ['tpm'],
  ek_certificate: ['tpm'],
  pcrs: ['tpm', 'nitro'],
  tcb_statuses: ['sgx', 'tdx'],
  collateral: ['sgx', 'tdx'],
  min_tcb: ['snp'],
  vmpl: ['snp'],
  crls: ['snp'],
  measures_workload: ['snp'],
};

export function toHardware(written: Written, at: (path: string) => string) {
  const { name, type, require, roots, intermediates, collateral = [] } = written;
  return {
    name,
    type,
    require,
    spiffeId: written.spiffe_id,
    pcrs: [...new Set(written.pcrs ?? DEFAULT_PCRS[type])].sort((a, b) => a - b),
    tcbStatuses: written.tcb_statuses ?? ['UpToDate'],
    ...(written.ek_certificate && { ekCertificate: written.ek_certificate }),
    ...(written.min_tcb && { minTcb: written.min_tcb, vmpl: written.vmpl ?? 0 }),
    files: {
      eks: written.ek_file && at(written.ek_file),
      roots: roots && at(roots),
      intermediates: intermediates && at(intermediates),
      collateral: collateral.map(at),
      ...(written.crls && { crls: written.crls.map(at) }),
    },
  } as const;
}

interface Surroundings {
  readonly trustDomain: string;
  readonly trustDomains: readonly string[];
  readonly issuers: readonly Issuer[];
  readonly administrators: readonly string[];
}

export function checkHardware(all: readonly Written[], around: Surroundings, findings: Findings): void {
  const sources = all.map((written) => toHardware(written, (file) => file));
  for (const [i, source] of sources.entries()) {
    const add = (message: FileFinding, ...key: string[]) =>
      findings.add(['attestation', 'hardware', i, ...key], message);
    const { name, type, spiffeId } = source;
    const others = [...around.issuers, ...sources.slice(0, i)];
    if (around.trustDomains.includes(name) || others.some((other) => other.name === name))
      add('is already the name of a trust domain, an issuer or a hardware source', 'name');
    for (const [key, types] of Object.entries(APPLIES_TO))
      if (key in all[i]! && !types.includes(type)) add(`applies to ${types.join(' and ')} only`, key);
    const isPinOnly = source.ekCertificate === 'optional';
    if (isPinOnly && (source.files.eks ?? source.require['ek']) === undefined)
      add('would accept any key as a TPM; list the EKs in `ek_file` or `require.ek`', 'ek_certificate');
    if (type === 'tpm' && !isPinOnly && source.files.roots === undefined)
      add(
        'needs `roots`, a PEM file with the CAs that issue your EK certificates, or `ek_certificate: optional`',
      );
    if (type === 'tpm' && source.pcrs.some((index) => index > 23)) add('a TPM has PCRs 0 to 23', 'pcrs');
    if (type === 'snp' && source.minTcb === undefined)
      add(
        'needs `min_tcb: { bootloader, tee, snp, microcode }`, because AMD also certifies vulnerable firmware',
      );
    const names = claimNames(source);
    const used = new Set(source.files.eks === undefined ? [] : ['ek']);
    const use = (claim: string, key: string): string => {
      if (!names.includes(claim))
        add(`${quoteSource(claim)} is not a claim of this source, which has ${names.join(', ')}`, key);
      used.add(claim);
      return 'x';
    };
    for (const [claim, values] of Object.entries(source.require)) {
      use(claim, 'require');
      if (SNP_PLATFORM_FLAGS.includes(claim) && values.some((value) => !/^(true|false)$/.test(value)))
        add('each value must be "true" or "false"', 'require', claim);
      const digits = SNP_HEX_DIGITS.get(claim);
      if (digits && values.some((value) => value.length !== digits || /[^0-9a-f]/.test(value)))
        add(`each value must be ${digits} lower-case hex digits`, 'require', claim);
      if (DIGEST_CLAIM.test(claim) && !values.every((value) => /^([0-9a-f]{64}|[0-9a-f]{96})$/.test(value)))
        add('each value must be 64 or 96 lower-case hex digits', 'require', claim);
    }
    if (spiffeId === undefined) continue;
    if (type === 'snp' && !all[i]!.measures_workload)
      add(
        'could name other customers’ VMs, because the measurement often covers only firmware; set `measures_workload: true` if yours covers the kernel and root file system',
        'spiffe_id',
      );
    add(checkIdTemplate(spiffeId, around.trustDomain), 'spiffe_id');
    fillTemplate(spiffeId, (claim) => use(claim, 'spiffe_id'));
    const allowsDefault = (claim: string) => source.require[claim]?.some(isDefaultMeasurement);
    const unpinned = PINS[type].find(
      (claims) => !claims.some((claim) => used.has(claim) && !allowsDefault(claim)),
    );
    const defaulted = unpinned?.find(allowsDefault);
    if (defaulted !== undefined)
      add(
        'allows a default value, such as zeros, so anyone with such hardware would get the identity; remove that value, or pin another measurement',
        'require',
        defaulted,
      );
    else if (unpinned !== undefined)
      add(
        `would name anyone with such hardware; pin an EK or a measurement in \`require\` or as a {claim}: ${unpinned.join(' or ')}`,
        'spiffe_id',
      );
    for (const other of others)
      if (other.spiffeId !== undefined && templatesOverlap(spiffeId, other.spiffeId))
        add(
          `can produce the same IDs as that of ${quoteSource(other.name)}: give it a path of its own`,
          'spiffe_id',
        );
    if (around.administrators.some((id) => templatesOverlap(spiffeId, id)))
      add('can produce the ID of an administrator: give it a path of its own', 'spiffe_id');
  }
}
