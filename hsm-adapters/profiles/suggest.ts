/** Suggests an HSM profile from a module's metadata and path. */

/** Returns `generic` for an unrecognised module. */
export function suggestProfile(module: {
  readonly manufacturer: string;
  readonly library: string;
  readonly path: string;
}): string {
  const text = `${module.manufacturer} ${module.library} ${module.path}`;
  return HINTS.find(([, hint]) => hint.test(text))?.[0] ?? 'generic';
}

// p11-kit must come first, because its client also reports the name of the proxied module.
const HINTS: readonly (readonly [profile: string, hint: RegExp])[] = [
  ['p11-kit', /p11-kit|PKCS#11 Kit/i],
  ['softhsm2', /softhsm/i],
  ['opencryptoki', /opencryptoki/i],
  ['tpm2', /tpm2[-_. ]?(pkcs11|software)/i],
  ['nss', /\bNSS\b|softokn/i],
  // Azure Cloud HSM has a similar name, but not the quirks of AWS CloudHSM.
  ['generic', /az(ure)?cloudhsm/i],
  ['cloudhsm', /cloudhsm|cavium/i],
  ['luna', /chrystoki|cryptoki2|safenet|\bluna\b/i],
  ['nshield', /cknfast|nshield|ncipher/i],
  ['yubihsm', /yubihsm/i],
  ['nethsm', /nethsm/i],
  ['opensc', /OpenSC (Project|smartcard)|opensc-pkcs11/i],
  ['kmsp11', /kmsp11|Cloud KMS/i],
];
