package lastmile.client;

/** The values of {@link LastmileException#reason}, which docs/reference/errors.md describes. */
public final class Reasons {
  public static final String SVID_MISSING = "SVID_MISSING";
  public static final String SVID_INVALID = "SVID_INVALID";
  public static final String SVID_EXPIRED = "SVID_EXPIRED";
  public static final String SVID_NOT_YET_VALID = "SVID_NOT_YET_VALID";
  public static final String SVID_UNTRUSTED = "SVID_UNTRUSTED";
  public static final String SVID_FOREIGN_TRUST_DOMAIN = "SVID_FOREIGN_TRUST_DOMAIN";
  public static final String CREDENTIAL_FROZEN = "CREDENTIAL_FROZEN";
  public static final String CREDENTIAL_MISSING = "CREDENTIAL_MISSING";
  public static final String CREDENTIAL_INVALID = "CREDENTIAL_INVALID";
  public static final String CREDENTIAL_EXPIRED = "CREDENTIAL_EXPIRED";
  public static final String CREDENTIAL_REVOKED = "CREDENTIAL_REVOKED";
  public static final String CREDENTIAL_WRONG_HOLDER = "CREDENTIAL_WRONG_HOLDER";
  public static final String EVIDENCE_INVALID = "EVIDENCE_INVALID";
  public static final String EVIDENCE_UNTRUSTED = "EVIDENCE_UNTRUSTED";
  public static final String EVIDENCE_EXPIRED = "EVIDENCE_EXPIRED";
  public static final String EVIDENCE_WRONG_AUDIENCE = "EVIDENCE_WRONG_AUDIENCE";
  public static final String EVIDENCE_WRONG_HOLDER = "EVIDENCE_WRONG_HOLDER";
  public static final String EVIDENCE_REPLAYED = "EVIDENCE_REPLAYED";
  public static final String EVIDENCE_CHALLENGE_INVALID = "EVIDENCE_CHALLENGE_INVALID";
  public static final String EVIDENCE_UNVERIFIABLE = "EVIDENCE_UNVERIFIABLE";
  public static final String PROOF_MISSING = "PROOF_MISSING";
  public static final String PROOF_INVALID = "PROOF_INVALID";
  public static final String PROOF_MISMATCH = "PROOF_MISMATCH";
  public static final String PROOF_EXPIRED = "PROOF_EXPIRED";
  public static final String PROOF_REPLAYED = "PROOF_REPLAYED";
  public static final String POLICY_DENIED = "POLICY_DENIED";
  public static final String APPROVAL_REQUIRED = "APPROVAL_REQUIRED";
  public static final String RATE_LIMITED = "RATE_LIMITED";
  public static final String REQUEST_INVALID = "REQUEST_INVALID";
  public static final String CONFLICT = "CONFLICT";
  public static final String CIPHERTEXT_REJECTED = "CIPHERTEXT_REJECTED";
  public static final String BUSY = "BUSY";
  public static final String KEY_UNUSABLE = "KEY_UNUSABLE";
  public static final String OPERATION_UNSUPPORTED = "OPERATION_UNSUPPORTED";
  public static final String TOKEN_UNREACHABLE = "TOKEN_UNREACHABLE";
  public static final String TOKEN_LOGIN_BLOCKED = "TOKEN_LOGIN_BLOCKED";
  public static final String AUDIT_UNAVAILABLE = "AUDIT_UNAVAILABLE";
  public static final String AUDIT_INCONSISTENT = "AUDIT_INCONSISTENT";
  public static final String STATE_UNAVAILABLE = "STATE_UNAVAILABLE";
  public static final String DEADLINE_EXCEEDED = "DEADLINE_EXCEEDED";
  public static final String CANCELLED = "CANCELLED";
  public static final String INTERNAL = "INTERNAL";
  public static final String BROKER_UNREACHABLE = "BROKER_UNREACHABLE";
  public static final String BROKER_UNTRUSTED = "BROKER_UNTRUSTED";
  public static final String CONNECTION_LOST = "CONNECTION_LOST";
  public static final String PROTOCOL_MISMATCH = "PROTOCOL_MISMATCH";
  public static final String EVIDENCE_UNAVAILABLE = "EVIDENCE_UNAVAILABLE";
  public static final String CLIENT_CLOSED = "CLIENT_CLOSED";
  public static final String VERIFICATION_FAILED = "VERIFICATION_FAILED";
  public static final String VERIFICATION_INCOMPLETE = "VERIFICATION_INCOMPLETE";

  private Reasons() {}
}
