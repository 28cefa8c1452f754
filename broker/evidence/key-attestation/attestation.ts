/** The input and the result of verifying HSM vendors' key attestations. */

/** A file that the user gave as evidence or as a root. */
export interface EvidenceFile {
  readonly name: string;
  readonly bytes: Uint8Array;
}

/** The size limit of each file, also after decompression. */
export const MAX_EVIDENCE_BYTES: number = 256 * 1024;

/** The size limit of a ZIP archive, which may also hold unrelated files. */
export const MAX_ARCHIVE_BYTES: number = 16 * 1024 * 1024;

/** What a device has signed about one key, verified up to one of the user's roots. */
export interface KeyAttestation {
  readonly format: 'luna' | 'yubihsm' | 'marvell';
  /** The name of the file that holds the statement about the key. */
  readonly file: string;
  /** The hex SHA-256 of the key's DER SubjectPublicKeyInfo, with a named curve and an uncompressed point. */
  readonly publicKeySha256: string;
  /** A printable description from signed fields, such as "YubiHSM 2, serial 20783176, firmware 2.2.0". */
  readonly device: string;
  readonly deviceSerial: string | undefined;
  /** The user's root that the chain ends at, with the hex SHA-256 of its DER. */
  readonly root: { readonly subject: string; readonly sha256: string };
  /** Whether the device states that it generated the key. */
  readonly isGenerated: boolean;
  /** Whether the key can leave the device, or ever could. Undefined if the format does not say. */
  readonly isExportable: boolean | undefined;
  /** Undefined if every certificate is valid now. Otherwise a phrase such as "its chain expired on 2025-11-16". */
  readonly outOfDate: string | undefined;
}
