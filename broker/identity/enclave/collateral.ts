/** Reads DCAP collateral (Intel's CRLs, TCB info and QE identity), and selects the file for a quote's platform. */

import { X509Certificate } from 'node:crypto';
import { type Collateral, TcbInfo, utils } from '@phala/dcap-qvl';
import { Failure } from '../../common/errors/failure.ts';
import { COLLATERAL_FIELDS, invalidCollateralField } from '../hardware/collateral-fields.ts';
import type { IntelSource } from '../hardware/source.ts';

/**
 * Copies only the known fields and checks their types. The library would allocate a buffer of any size for
 * `{ "length": N }`, and would prefer a `pck_certificate_chain` field to the chain in the quote.
 */
export function readCollateral(json: unknown): Collateral {
  const invalid = invalidCollateralField(json);
  if (invalid !== undefined)
    throw new Failure('EVIDENCE_INVALID', `the collateral has no valid \`${invalid}\``);
  const fields = COLLATERAL_FIELDS.map((name) => [name, (json as Record<string, unknown>)[name]]);
  return Object.fromEntries(fields) as Collateral;
}

/** Returns only the newest match, so that an older file cannot hide a revocation or a lowered TCB status. */
export function selectCollateral(source: IntelSource, pck: Buffer): Collateral {
  const fmspc = utils.getFmspc(utils.getIntelExtension(pck));
  const { issuer } = new X509Certificate(pck);
  const [newest] = source.collateral
    .map(readFile)
    .filter(
      ({ info }) => info.id === source.type.toUpperCase() && fmspc.equals(Buffer.from(info.fmspc, 'hex')),
    )
    .filter(({ crlIssuer }) => crlIssuer === issuer)
    .sort((a, b) => Date.parse(b.info.issueDate) - Date.parse(a.info.issueDate));
  if (newest === undefined)
    throw new Failure(
      'EVIDENCE_UNTRUSTED',
      "no collateral file matches the quote's platform (FMSPC and PCK CA); add one to the source's `collateral`",
    );
  return newest.collateral;
}

function readFile(text: string, index: number): { collateral: Collateral; info: TcbInfo; crlIssuer: string } {
  try {
    const collateral = readCollateral(JSON.parse(text));
    const crlIssuer = new X509Certificate(collateral.pck_crl_issuer_chain).subject;
    return { collateral, info: TcbInfo.fromJSON(collateral.tcb_info), crlIssuer };
  } catch (cause) {
    const message = `the source's collateral file number ${index + 1} is not DCAP collateral; replace it on the broker`;
    throw new Failure('EVIDENCE_UNVERIFIABLE', message, { cause });
  }
}
