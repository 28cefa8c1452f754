import type * as grpc from '@grpc/grpc-js';
import type { MessageTypeDefinition } from '@grpc/proto-loader';

import type { AbortPolicyStageRequest as _lastmile_v1_AbortPolicyStageRequest, AbortPolicyStageRequest__Output as _lastmile_v1_AbortPolicyStageRequest__Output } from './lastmile/v1/AbortPolicyStageRequest.ts';
import type { AbortPolicyStageResponse as _lastmile_v1_AbortPolicyStageResponse, AbortPolicyStageResponse__Output as _lastmile_v1_AbortPolicyStageResponse__Output } from './lastmile/v1/AbortPolicyStageResponse.ts';
import type { AcceptClockRequest as _lastmile_v1_AcceptClockRequest, AcceptClockRequest__Output as _lastmile_v1_AcceptClockRequest__Output } from './lastmile/v1/AcceptClockRequest.ts';
import type { AcceptClockResponse as _lastmile_v1_AcceptClockResponse, AcceptClockResponse__Output as _lastmile_v1_AcceptClockResponse__Output } from './lastmile/v1/AcceptClockResponse.ts';
import type { AcceptGapRequest as _lastmile_v1_AcceptGapRequest, AcceptGapRequest__Output as _lastmile_v1_AcceptGapRequest__Output } from './lastmile/v1/AcceptGapRequest.ts';
import type { AcceptGapResponse as _lastmile_v1_AcceptGapResponse, AcceptGapResponse__Output as _lastmile_v1_AcceptGapResponse__Output } from './lastmile/v1/AcceptGapResponse.ts';
import type { AcceptTokenRequest as _lastmile_v1_AcceptTokenRequest, AcceptTokenRequest__Output as _lastmile_v1_AcceptTokenRequest__Output } from './lastmile/v1/AcceptTokenRequest.ts';
import type { AcceptTokenResponse as _lastmile_v1_AcceptTokenResponse, AcceptTokenResponse__Output as _lastmile_v1_AcceptTokenResponse__Output } from './lastmile/v1/AcceptTokenResponse.ts';
import type { AcceptedGap as _lastmile_v1_AcceptedGap, AcceptedGap__Output as _lastmile_v1_AcceptedGap__Output } from './lastmile/v1/AcceptedGap.ts';
import type { AcknowledgeAnomaliesRequest as _lastmile_v1_AcknowledgeAnomaliesRequest, AcknowledgeAnomaliesRequest__Output as _lastmile_v1_AcknowledgeAnomaliesRequest__Output } from './lastmile/v1/AcknowledgeAnomaliesRequest.ts';
import type { AcknowledgeAnomaliesResponse as _lastmile_v1_AcknowledgeAnomaliesResponse, AcknowledgeAnomaliesResponse__Output as _lastmile_v1_AcknowledgeAnomaliesResponse__Output } from './lastmile/v1/AcknowledgeAnomaliesResponse.ts';
import type { AcknowledgeFindingsRequest as _lastmile_v1_AcknowledgeFindingsRequest, AcknowledgeFindingsRequest__Output as _lastmile_v1_AcknowledgeFindingsRequest__Output } from './lastmile/v1/AcknowledgeFindingsRequest.ts';
import type { AcknowledgeFindingsResponse as _lastmile_v1_AcknowledgeFindingsResponse, AcknowledgeFindingsResponse__Output as _lastmile_v1_AcknowledgeFindingsResponse__Output } from './lastmile/v1/AcknowledgeFindingsResponse.ts';
import type { ActivateKeyVersionRequest as _lastmile_v1_ActivateKeyVersionRequest, ActivateKeyVersionRequest__Output as _lastmile_v1_ActivateKeyVersionRequest__Output } from './lastmile/v1/ActivateKeyVersionRequest.ts';
import type { ActivateKeyVersionResponse as _lastmile_v1_ActivateKeyVersionResponse, ActivateKeyVersionResponse__Output as _lastmile_v1_ActivateKeyVersionResponse__Output } from './lastmile/v1/ActivateKeyVersionResponse.ts';
import type { ActivatePolicyRequest as _lastmile_v1_ActivatePolicyRequest, ActivatePolicyRequest__Output as _lastmile_v1_ActivatePolicyRequest__Output } from './lastmile/v1/ActivatePolicyRequest.ts';
import type { ActivatePolicyResponse as _lastmile_v1_ActivatePolicyResponse, ActivatePolicyResponse__Output as _lastmile_v1_ActivatePolicyResponse__Output } from './lastmile/v1/ActivatePolicyResponse.ts';
import type { AddClusterMemberRequest as _lastmile_v1_AddClusterMemberRequest, AddClusterMemberRequest__Output as _lastmile_v1_AddClusterMemberRequest__Output } from './lastmile/v1/AddClusterMemberRequest.ts';
import type { AddClusterMemberResponse as _lastmile_v1_AddClusterMemberResponse, AddClusterMemberResponse__Output as _lastmile_v1_AddClusterMemberResponse__Output } from './lastmile/v1/AddClusterMemberResponse.ts';
import type { AdminClient as _lastmile_v1_AdminClient, AdminDefinition as _lastmile_v1_AdminDefinition } from './lastmile/v1/Admin.ts';
import type { AdoptUnknownVersionsRequest as _lastmile_v1_AdoptUnknownVersionsRequest, AdoptUnknownVersionsRequest__Output as _lastmile_v1_AdoptUnknownVersionsRequest__Output } from './lastmile/v1/AdoptUnknownVersionsRequest.ts';
import type { AdoptUnknownVersionsResponse as _lastmile_v1_AdoptUnknownVersionsResponse, AdoptUnknownVersionsResponse__Output as _lastmile_v1_AdoptUnknownVersionsResponse__Output } from './lastmile/v1/AdoptUnknownVersionsResponse.ts';
import type { Alarm as _lastmile_v1_Alarm, Alarm__Output as _lastmile_v1_Alarm__Output } from './lastmile/v1/Alarm.ts';
import type { AlarmCause as _lastmile_v1_AlarmCause, AlarmCause__Output as _lastmile_v1_AlarmCause__Output } from './lastmile/v1/AlarmCause.ts';
import type { AnomalyFinding as _lastmile_v1_AnomalyFinding, AnomalyFinding__Output as _lastmile_v1_AnomalyFinding__Output } from './lastmile/v1/AnomalyFinding.ts';
import type { AttestBrokerRequest as _lastmile_v1_AttestBrokerRequest, AttestBrokerRequest__Output as _lastmile_v1_AttestBrokerRequest__Output } from './lastmile/v1/AttestBrokerRequest.ts';
import type { AttestBrokerResponse as _lastmile_v1_AttestBrokerResponse, AttestBrokerResponse__Output as _lastmile_v1_AttestBrokerResponse__Output } from './lastmile/v1/AttestBrokerResponse.ts';
import type { AuditClient as _lastmile_v1_AuditClient, AuditDefinition as _lastmile_v1_AuditDefinition } from './lastmile/v1/Audit.ts';
import type { BindKeyVersionRequest as _lastmile_v1_BindKeyVersionRequest, BindKeyVersionRequest__Output as _lastmile_v1_BindKeyVersionRequest__Output } from './lastmile/v1/BindKeyVersionRequest.ts';
import type { BindKeyVersionResponse as _lastmile_v1_BindKeyVersionResponse, BindKeyVersionResponse__Output as _lastmile_v1_BindKeyVersionResponse__Output } from './lastmile/v1/BindKeyVersionResponse.ts';
import type { BrokerFiles as _lastmile_v1_BrokerFiles, BrokerFiles__Output as _lastmile_v1_BrokerFiles__Output } from './lastmile/v1/BrokerFiles.ts';
import type { BrokerStatus as _lastmile_v1_BrokerStatus, BrokerStatus__Output as _lastmile_v1_BrokerStatus__Output } from './lastmile/v1/BrokerStatus.ts';
import type { BudgetCounter as _lastmile_v1_BudgetCounter, BudgetCounter__Output as _lastmile_v1_BudgetCounter__Output } from './lastmile/v1/BudgetCounter.ts';
import type { CancelRotationPlanRequest as _lastmile_v1_CancelRotationPlanRequest, CancelRotationPlanRequest__Output as _lastmile_v1_CancelRotationPlanRequest__Output } from './lastmile/v1/CancelRotationPlanRequest.ts';
import type { CancelRotationPlanResponse as _lastmile_v1_CancelRotationPlanResponse, CancelRotationPlanResponse__Output as _lastmile_v1_CancelRotationPlanResponse__Output } from './lastmile/v1/CancelRotationPlanResponse.ts';
import type { CertificateSelection as _lastmile_v1_CertificateSelection, CertificateSelection__Output as _lastmile_v1_CertificateSelection__Output } from './lastmile/v1/CertificateSelection.ts';
import type { CertificateStatus as _lastmile_v1_CertificateStatus, CertificateStatus__Output as _lastmile_v1_CertificateStatus__Output } from './lastmile/v1/CertificateStatus.ts';
import type { ChangePinRequest as _lastmile_v1_ChangePinRequest, ChangePinRequest__Output as _lastmile_v1_ChangePinRequest__Output } from './lastmile/v1/ChangePinRequest.ts';
import type { ChangePinResponse as _lastmile_v1_ChangePinResponse, ChangePinResponse__Output as _lastmile_v1_ChangePinResponse__Output } from './lastmile/v1/ChangePinResponse.ts';
import type { CheckPolicyRequest as _lastmile_v1_CheckPolicyRequest, CheckPolicyRequest__Output as _lastmile_v1_CheckPolicyRequest__Output } from './lastmile/v1/CheckPolicyRequest.ts';
import type { CheckPolicyResponse as _lastmile_v1_CheckPolicyResponse, CheckPolicyResponse__Output as _lastmile_v1_CheckPolicyResponse__Output } from './lastmile/v1/CheckPolicyResponse.ts';
import type { ClockStatus as _lastmile_v1_ClockStatus, ClockStatus__Output as _lastmile_v1_ClockStatus__Output } from './lastmile/v1/ClockStatus.ts';
import type { ClusterMember as _lastmile_v1_ClusterMember, ClusterMember__Output as _lastmile_v1_ClusterMember__Output } from './lastmile/v1/ClusterMember.ts';
import type { CompromiseKeyVersionRequest as _lastmile_v1_CompromiseKeyVersionRequest, CompromiseKeyVersionRequest__Output as _lastmile_v1_CompromiseKeyVersionRequest__Output } from './lastmile/v1/CompromiseKeyVersionRequest.ts';
import type { CompromiseKeyVersionResponse as _lastmile_v1_CompromiseKeyVersionResponse, CompromiseKeyVersionResponse__Output as _lastmile_v1_CompromiseKeyVersionResponse__Output } from './lastmile/v1/CompromiseKeyVersionResponse.ts';
import type { ConfigurationChange as _lastmile_v1_ConfigurationChange, ConfigurationChange__Output as _lastmile_v1_ConfigurationChange__Output } from './lastmile/v1/ConfigurationChange.ts';
import type { ConfirmRotationRequest as _lastmile_v1_ConfirmRotationRequest, ConfirmRotationRequest__Output as _lastmile_v1_ConfirmRotationRequest__Output } from './lastmile/v1/ConfirmRotationRequest.ts';
import type { ConfirmRotationResponse as _lastmile_v1_ConfirmRotationResponse, ConfirmRotationResponse__Output as _lastmile_v1_ConfirmRotationResponse__Output } from './lastmile/v1/ConfirmRotationResponse.ts';
import type { Confirmation as _lastmile_v1_Confirmation, Confirmation__Output as _lastmile_v1_Confirmation__Output } from './lastmile/v1/Confirmation.ts';
import type { Confirmed as _lastmile_v1_Confirmed, Confirmed__Output as _lastmile_v1_Confirmed__Output } from './lastmile/v1/Confirmed.ts';
import type { CountRequest as _lastmile_v1_CountRequest, CountRequest__Output as _lastmile_v1_CountRequest__Output } from './lastmile/v1/CountRequest.ts';
import type { CountResponse as _lastmile_v1_CountResponse, CountResponse__Output as _lastmile_v1_CountResponse__Output } from './lastmile/v1/CountResponse.ts';
import type { CountUsesRequest as _lastmile_v1_CountUsesRequest, CountUsesRequest__Output as _lastmile_v1_CountUsesRequest__Output } from './lastmile/v1/CountUsesRequest.ts';
import type { CountUsesResponse as _lastmile_v1_CountUsesResponse, CountUsesResponse__Output as _lastmile_v1_CountUsesResponse__Output } from './lastmile/v1/CountUsesResponse.ts';
import type { CreateCsrRequest as _lastmile_v1_CreateCsrRequest, CreateCsrRequest__Output as _lastmile_v1_CreateCsrRequest__Output } from './lastmile/v1/CreateCsrRequest.ts';
import type { CreateCsrResponse as _lastmile_v1_CreateCsrResponse, CreateCsrResponse__Output as _lastmile_v1_CreateCsrResponse__Output } from './lastmile/v1/CreateCsrResponse.ts';
import type { CreateKeyRequest as _lastmile_v1_CreateKeyRequest, CreateKeyRequest__Output as _lastmile_v1_CreateKeyRequest__Output } from './lastmile/v1/CreateKeyRequest.ts';
import type { CreateKeyResponse as _lastmile_v1_CreateKeyResponse, CreateKeyResponse__Output as _lastmile_v1_CreateKeyResponse__Output } from './lastmile/v1/CreateKeyResponse.ts';
import type { Csr as _lastmile_v1_Csr, Csr__Output as _lastmile_v1_Csr__Output } from './lastmile/v1/Csr.ts';
import type { DeactivateKeyVersionRequest as _lastmile_v1_DeactivateKeyVersionRequest, DeactivateKeyVersionRequest__Output as _lastmile_v1_DeactivateKeyVersionRequest__Output } from './lastmile/v1/DeactivateKeyVersionRequest.ts';
import type { DeactivateKeyVersionResponse as _lastmile_v1_DeactivateKeyVersionResponse, DeactivateKeyVersionResponse__Output as _lastmile_v1_DeactivateKeyVersionResponse__Output } from './lastmile/v1/DeactivateKeyVersionResponse.ts';
import type { DeclarePinChangeRequest as _lastmile_v1_DeclarePinChangeRequest, DeclarePinChangeRequest__Output as _lastmile_v1_DeclarePinChangeRequest__Output } from './lastmile/v1/DeclarePinChangeRequest.ts';
import type { DeclarePinChangeResponse as _lastmile_v1_DeclarePinChangeResponse, DeclarePinChangeResponse__Output as _lastmile_v1_DeclarePinChangeResponse__Output } from './lastmile/v1/DeclarePinChangeResponse.ts';
import type { DestroyKeyVersionRequest as _lastmile_v1_DestroyKeyVersionRequest, DestroyKeyVersionRequest__Output as _lastmile_v1_DestroyKeyVersionRequest__Output } from './lastmile/v1/DestroyKeyVersionRequest.ts';
import type { DestroyKeyVersionResponse as _lastmile_v1_DestroyKeyVersionResponse, DestroyKeyVersionResponse__Output as _lastmile_v1_DestroyKeyVersionResponse__Output } from './lastmile/v1/DestroyKeyVersionResponse.ts';
import type { DiffConfigurationRequest as _lastmile_v1_DiffConfigurationRequest, DiffConfigurationRequest__Output as _lastmile_v1_DiffConfigurationRequest__Output } from './lastmile/v1/DiffConfigurationRequest.ts';
import type { DiffConfigurationResponse as _lastmile_v1_DiffConfigurationResponse, DiffConfigurationResponse__Output as _lastmile_v1_DiffConfigurationResponse__Output } from './lastmile/v1/DiffConfigurationResponse.ts';
import type { DismissCertificatesRequest as _lastmile_v1_DismissCertificatesRequest, DismissCertificatesRequest__Output as _lastmile_v1_DismissCertificatesRequest__Output } from './lastmile/v1/DismissCertificatesRequest.ts';
import type { DismissCertificatesResponse as _lastmile_v1_DismissCertificatesResponse, DismissCertificatesResponse__Output as _lastmile_v1_DismissCertificatesResponse__Output } from './lastmile/v1/DismissCertificatesResponse.ts';
import type { DismissUnknownVersionsRequest as _lastmile_v1_DismissUnknownVersionsRequest, DismissUnknownVersionsRequest__Output as _lastmile_v1_DismissUnknownVersionsRequest__Output } from './lastmile/v1/DismissUnknownVersionsRequest.ts';
import type { DismissUnknownVersionsResponse as _lastmile_v1_DismissUnknownVersionsResponse, DismissUnknownVersionsResponse__Output as _lastmile_v1_DismissUnknownVersionsResponse__Output } from './lastmile/v1/DismissUnknownVersionsResponse.ts';
import type { DrainBrokerRequest as _lastmile_v1_DrainBrokerRequest, DrainBrokerRequest__Output as _lastmile_v1_DrainBrokerRequest__Output } from './lastmile/v1/DrainBrokerRequest.ts';
import type { DrainBrokerResponse as _lastmile_v1_DrainBrokerResponse, DrainBrokerResponse__Output as _lastmile_v1_DrainBrokerResponse__Output } from './lastmile/v1/DrainBrokerResponse.ts';
import type { DrainTokenRequest as _lastmile_v1_DrainTokenRequest, DrainTokenRequest__Output as _lastmile_v1_DrainTokenRequest__Output } from './lastmile/v1/DrainTokenRequest.ts';
import type { DrainTokenResponse as _lastmile_v1_DrainTokenResponse, DrainTokenResponse__Output as _lastmile_v1_DrainTokenResponse__Output } from './lastmile/v1/DrainTokenResponse.ts';
import type { DueCertificate as _lastmile_v1_DueCertificate, DueCertificate__Output as _lastmile_v1_DueCertificate__Output } from './lastmile/v1/DueCertificate.ts';
import type { EntryCondition as _lastmile_v1_EntryCondition, EntryCondition__Output as _lastmile_v1_EntryCondition__Output } from './lastmile/v1/EntryCondition.ts';
import type { EntryExplanation as _lastmile_v1_EntryExplanation, EntryExplanation__Output as _lastmile_v1_EntryExplanation__Output } from './lastmile/v1/EntryExplanation.ts';
import type { EntryFilter as _lastmile_v1_EntryFilter, EntryFilter__Output as _lastmile_v1_EntryFilter__Output } from './lastmile/v1/EntryFilter.ts';
import type { EntryGroup as _lastmile_v1_EntryGroup, EntryGroup__Output as _lastmile_v1_EntryGroup__Output } from './lastmile/v1/EntryGroup.ts';
import type { ExistingObject as _lastmile_v1_ExistingObject, ExistingObject__Output as _lastmile_v1_ExistingObject__Output } from './lastmile/v1/ExistingObject.ts';
import type { ExpectFindingsRequest as _lastmile_v1_ExpectFindingsRequest, ExpectFindingsRequest__Output as _lastmile_v1_ExpectFindingsRequest__Output } from './lastmile/v1/ExpectFindingsRequest.ts';
import type { ExpectFindingsResponse as _lastmile_v1_ExpectFindingsResponse, ExpectFindingsResponse__Output as _lastmile_v1_ExpectFindingsResponse__Output } from './lastmile/v1/ExpectFindingsResponse.ts';
import type { ExpectedPattern as _lastmile_v1_ExpectedPattern, ExpectedPattern__Output as _lastmile_v1_ExpectedPattern__Output } from './lastmile/v1/ExpectedPattern.ts';
import type { ExplainPolicyRequest as _lastmile_v1_ExplainPolicyRequest, ExplainPolicyRequest__Output as _lastmile_v1_ExplainPolicyRequest__Output } from './lastmile/v1/ExplainPolicyRequest.ts';
import type { ExplainPolicyResponse as _lastmile_v1_ExplainPolicyResponse, ExplainPolicyResponse__Output as _lastmile_v1_ExplainPolicyResponse__Output } from './lastmile/v1/ExplainPolicyResponse.ts';
import type { ExplainedRefusal as _lastmile_v1_ExplainedRefusal, ExplainedRefusal__Output as _lastmile_v1_ExplainedRefusal__Output } from './lastmile/v1/ExplainedRefusal.ts';
import type { ExportRequest as _lastmile_v1_ExportRequest, ExportRequest__Output as _lastmile_v1_ExportRequest__Output } from './lastmile/v1/ExportRequest.ts';
import type { ExportResponse as _lastmile_v1_ExportResponse, ExportResponse__Output as _lastmile_v1_ExportResponse__Output } from './lastmile/v1/ExportResponse.ts';
import type { ExposedVersion as _lastmile_v1_ExposedVersion, ExposedVersion__Output as _lastmile_v1_ExposedVersion__Output } from './lastmile/v1/ExposedVersion.ts';
import type { FinalVersionTotals as _lastmile_v1_FinalVersionTotals, FinalVersionTotals__Output as _lastmile_v1_FinalVersionTotals__Output } from './lastmile/v1/FinalVersionTotals.ts';
import type { FormerMemberLog as _lastmile_v1_FormerMemberLog, FormerMemberLog__Output as _lastmile_v1_FormerMemberLog__Output } from './lastmile/v1/FormerMemberLog.ts';
import type { FreezeRecord as _lastmile_v1_FreezeRecord, FreezeRecord__Output as _lastmile_v1_FreezeRecord__Output } from './lastmile/v1/FreezeRecord.ts';
import type { FreezeRequest as _lastmile_v1_FreezeRequest, FreezeRequest__Output as _lastmile_v1_FreezeRequest__Output } from './lastmile/v1/FreezeRequest.ts';
import type { FreezeResponse as _lastmile_v1_FreezeResponse, FreezeResponse__Output as _lastmile_v1_FreezeResponse__Output } from './lastmile/v1/FreezeResponse.ts';
import type { GetAccessRequest as _lastmile_v1_GetAccessRequest, GetAccessRequest__Output as _lastmile_v1_GetAccessRequest__Output } from './lastmile/v1/GetAccessRequest.ts';
import type { GetAccessResponse as _lastmile_v1_GetAccessResponse, GetAccessResponse__Output as _lastmile_v1_GetAccessResponse__Output } from './lastmile/v1/GetAccessResponse.ts';
import type { GetCheckpointRequest as _lastmile_v1_GetCheckpointRequest, GetCheckpointRequest__Output as _lastmile_v1_GetCheckpointRequest__Output } from './lastmile/v1/GetCheckpointRequest.ts';
import type { GetCheckpointResponse as _lastmile_v1_GetCheckpointResponse, GetCheckpointResponse__Output as _lastmile_v1_GetCheckpointResponse__Output } from './lastmile/v1/GetCheckpointResponse.ts';
import type { GetEntryRequest as _lastmile_v1_GetEntryRequest, GetEntryRequest__Output as _lastmile_v1_GetEntryRequest__Output } from './lastmile/v1/GetEntryRequest.ts';
import type { GetEntryResponse as _lastmile_v1_GetEntryResponse, GetEntryResponse__Output as _lastmile_v1_GetEntryResponse__Output } from './lastmile/v1/GetEntryResponse.ts';
import type { GetEvidenceRequest as _lastmile_v1_GetEvidenceRequest, GetEvidenceRequest__Output as _lastmile_v1_GetEvidenceRequest__Output } from './lastmile/v1/GetEvidenceRequest.ts';
import type { GetEvidenceResponse as _lastmile_v1_GetEvidenceResponse, GetEvidenceResponse__Output as _lastmile_v1_GetEvidenceResponse__Output } from './lastmile/v1/GetEvidenceResponse.ts';
import type { GetKeyRequest as _lastmile_v1_GetKeyRequest, GetKeyRequest__Output as _lastmile_v1_GetKeyRequest__Output } from './lastmile/v1/GetKeyRequest.ts';
import type { GetKeyResponse as _lastmile_v1_GetKeyResponse, GetKeyResponse__Output as _lastmile_v1_GetKeyResponse__Output } from './lastmile/v1/GetKeyResponse.ts';
import type { GetOutstandingRequest as _lastmile_v1_GetOutstandingRequest, GetOutstandingRequest__Output as _lastmile_v1_GetOutstandingRequest__Output } from './lastmile/v1/GetOutstandingRequest.ts';
import type { GetOutstandingResponse as _lastmile_v1_GetOutstandingResponse, GetOutstandingResponse__Output as _lastmile_v1_GetOutstandingResponse__Output } from './lastmile/v1/GetOutstandingResponse.ts';
import type { GetPolicyRequest as _lastmile_v1_GetPolicyRequest, GetPolicyRequest__Output as _lastmile_v1_GetPolicyRequest__Output } from './lastmile/v1/GetPolicyRequest.ts';
import type { GetPolicyResponse as _lastmile_v1_GetPolicyResponse, GetPolicyResponse__Output as _lastmile_v1_GetPolicyResponse__Output } from './lastmile/v1/GetPolicyResponse.ts';
import type { GetPolicyStageRequest as _lastmile_v1_GetPolicyStageRequest, GetPolicyStageRequest__Output as _lastmile_v1_GetPolicyStageRequest__Output } from './lastmile/v1/GetPolicyStageRequest.ts';
import type { GetPolicyStageResponse as _lastmile_v1_GetPolicyStageResponse, GetPolicyStageResponse__Output as _lastmile_v1_GetPolicyStageResponse__Output } from './lastmile/v1/GetPolicyStageResponse.ts';
import type { GetProofRequest as _lastmile_v1_GetProofRequest, GetProofRequest__Output as _lastmile_v1_GetProofRequest__Output } from './lastmile/v1/GetProofRequest.ts';
import type { GetProofResponse as _lastmile_v1_GetProofResponse, GetProofResponse__Output as _lastmile_v1_GetProofResponse__Output } from './lastmile/v1/GetProofResponse.ts';
import type { GetReadmissionRequest as _lastmile_v1_GetReadmissionRequest, GetReadmissionRequest__Output as _lastmile_v1_GetReadmissionRequest__Output } from './lastmile/v1/GetReadmissionRequest.ts';
import type { GetReadmissionResponse as _lastmile_v1_GetReadmissionResponse, GetReadmissionResponse__Output as _lastmile_v1_GetReadmissionResponse__Output } from './lastmile/v1/GetReadmissionResponse.ts';
import type { GetStatusRequest as _lastmile_v1_GetStatusRequest, GetStatusRequest__Output as _lastmile_v1_GetStatusRequest__Output } from './lastmile/v1/GetStatusRequest.ts';
import type { GetStatusResponse as _lastmile_v1_GetStatusResponse, GetStatusResponse__Output as _lastmile_v1_GetStatusResponse__Output } from './lastmile/v1/GetStatusResponse.ts';
import type { GetTenantPolicyRequest as _lastmile_v1_GetTenantPolicyRequest, GetTenantPolicyRequest__Output as _lastmile_v1_GetTenantPolicyRequest__Output } from './lastmile/v1/GetTenantPolicyRequest.ts';
import type { GetTenantPolicyResponse as _lastmile_v1_GetTenantPolicyResponse, GetTenantPolicyResponse__Output as _lastmile_v1_GetTenantPolicyResponse__Output } from './lastmile/v1/GetTenantPolicyResponse.ts';
import type { GetUpgradeRequest as _lastmile_v1_GetUpgradeRequest, GetUpgradeRequest__Output as _lastmile_v1_GetUpgradeRequest__Output } from './lastmile/v1/GetUpgradeRequest.ts';
import type { GetUpgradeResponse as _lastmile_v1_GetUpgradeResponse, GetUpgradeResponse__Output as _lastmile_v1_GetUpgradeResponse__Output } from './lastmile/v1/GetUpgradeResponse.ts';
import type { GoOnWithoutRequest as _lastmile_v1_GoOnWithoutRequest, GoOnWithoutRequest__Output as _lastmile_v1_GoOnWithoutRequest__Output } from './lastmile/v1/GoOnWithoutRequest.ts';
import type { GoOnWithoutResponse as _lastmile_v1_GoOnWithoutResponse, GoOnWithoutResponse__Output as _lastmile_v1_GoOnWithoutResponse__Output } from './lastmile/v1/GoOnWithoutResponse.ts';
import type { HoldLoginsRequest as _lastmile_v1_HoldLoginsRequest, HoldLoginsRequest__Output as _lastmile_v1_HoldLoginsRequest__Output } from './lastmile/v1/HoldLoginsRequest.ts';
import type { HoldLoginsResponse as _lastmile_v1_HoldLoginsResponse, HoldLoginsResponse__Output as _lastmile_v1_HoldLoginsResponse__Output } from './lastmile/v1/HoldLoginsResponse.ts';
import type { ImportKeyRequest as _lastmile_v1_ImportKeyRequest, ImportKeyRequest__Output as _lastmile_v1_ImportKeyRequest__Output } from './lastmile/v1/ImportKeyRequest.ts';
import type { ImportKeyResponse as _lastmile_v1_ImportKeyResponse, ImportKeyResponse__Output as _lastmile_v1_ImportKeyResponse__Output } from './lastmile/v1/ImportKeyResponse.ts';
import type { IssuedCertificate as _lastmile_v1_IssuedCertificate, IssuedCertificate__Output as _lastmile_v1_IssuedCertificate__Output } from './lastmile/v1/IssuedCertificate.ts';
import type { KeyChanges as _lastmile_v1_KeyChanges, KeyChanges__Output as _lastmile_v1_KeyChanges__Output } from './lastmile/v1/KeyChanges.ts';
import type { KeyConsumer as _lastmile_v1_KeyConsumer, KeyConsumer__Output as _lastmile_v1_KeyConsumer__Output } from './lastmile/v1/KeyConsumer.ts';
import type { KeyVersion as _lastmile_v1_KeyVersion, KeyVersion__Output as _lastmile_v1_KeyVersion__Output } from './lastmile/v1/KeyVersion.ts';
import type { LastRead as _lastmile_v1_LastRead, LastRead__Output as _lastmile_v1_LastRead__Output } from './lastmile/v1/LastRead.ts';
import type { ListBudgetsRequest as _lastmile_v1_ListBudgetsRequest, ListBudgetsRequest__Output as _lastmile_v1_ListBudgetsRequest__Output } from './lastmile/v1/ListBudgetsRequest.ts';
import type { ListBudgetsResponse as _lastmile_v1_ListBudgetsResponse, ListBudgetsResponse__Output as _lastmile_v1_ListBudgetsResponse__Output } from './lastmile/v1/ListBudgetsResponse.ts';
import type { ListCertificatesRequest as _lastmile_v1_ListCertificatesRequest, ListCertificatesRequest__Output as _lastmile_v1_ListCertificatesRequest__Output } from './lastmile/v1/ListCertificatesRequest.ts';
import type { ListCertificatesResponse as _lastmile_v1_ListCertificatesResponse, ListCertificatesResponse__Output as _lastmile_v1_ListCertificatesResponse__Output } from './lastmile/v1/ListCertificatesResponse.ts';
import type { ListFindingsRequest as _lastmile_v1_ListFindingsRequest, ListFindingsRequest__Output as _lastmile_v1_ListFindingsRequest__Output } from './lastmile/v1/ListFindingsRequest.ts';
import type { ListFindingsResponse as _lastmile_v1_ListFindingsResponse, ListFindingsResponse__Output as _lastmile_v1_ListFindingsResponse__Output } from './lastmile/v1/ListFindingsResponse.ts';
import type { ListFormerMembersRequest as _lastmile_v1_ListFormerMembersRequest, ListFormerMembersRequest__Output as _lastmile_v1_ListFormerMembersRequest__Output } from './lastmile/v1/ListFormerMembersRequest.ts';
import type { ListFormerMembersResponse as _lastmile_v1_ListFormerMembersResponse, ListFormerMembersResponse__Output as _lastmile_v1_ListFormerMembersResponse__Output } from './lastmile/v1/ListFormerMembersResponse.ts';
import type { ListFreezesRequest as _lastmile_v1_ListFreezesRequest, ListFreezesRequest__Output as _lastmile_v1_ListFreezesRequest__Output } from './lastmile/v1/ListFreezesRequest.ts';
import type { ListFreezesResponse as _lastmile_v1_ListFreezesResponse, ListFreezesResponse__Output as _lastmile_v1_ListFreezesResponse__Output } from './lastmile/v1/ListFreezesResponse.ts';
import type { ListKeyConsumersRequest as _lastmile_v1_ListKeyConsumersRequest, ListKeyConsumersRequest__Output as _lastmile_v1_ListKeyConsumersRequest__Output } from './lastmile/v1/ListKeyConsumersRequest.ts';
import type { ListKeyConsumersResponse as _lastmile_v1_ListKeyConsumersResponse, ListKeyConsumersResponse__Output as _lastmile_v1_ListKeyConsumersResponse__Output } from './lastmile/v1/ListKeyConsumersResponse.ts';
import type { ListKeyVersionsRequest as _lastmile_v1_ListKeyVersionsRequest, ListKeyVersionsRequest__Output as _lastmile_v1_ListKeyVersionsRequest__Output } from './lastmile/v1/ListKeyVersionsRequest.ts';
import type { ListKeyVersionsResponse as _lastmile_v1_ListKeyVersionsResponse, ListKeyVersionsResponse__Output as _lastmile_v1_ListKeyVersionsResponse__Output } from './lastmile/v1/ListKeyVersionsResponse.ts';
import type { ListOwnersRequest as _lastmile_v1_ListOwnersRequest, ListOwnersRequest__Output as _lastmile_v1_ListOwnersRequest__Output } from './lastmile/v1/ListOwnersRequest.ts';
import type { ListOwnersResponse as _lastmile_v1_ListOwnersResponse, ListOwnersResponse__Output as _lastmile_v1_ListOwnersResponse__Output } from './lastmile/v1/ListOwnersResponse.ts';
import type { ListPoliciesRequest as _lastmile_v1_ListPoliciesRequest, ListPoliciesRequest__Output as _lastmile_v1_ListPoliciesRequest__Output } from './lastmile/v1/ListPoliciesRequest.ts';
import type { ListPoliciesResponse as _lastmile_v1_ListPoliciesResponse, ListPoliciesResponse__Output as _lastmile_v1_ListPoliciesResponse__Output } from './lastmile/v1/ListPoliciesResponse.ts';
import type { ListRotationPlansRequest as _lastmile_v1_ListRotationPlansRequest, ListRotationPlansRequest__Output as _lastmile_v1_ListRotationPlansRequest__Output } from './lastmile/v1/ListRotationPlansRequest.ts';
import type { ListRotationPlansResponse as _lastmile_v1_ListRotationPlansResponse, ListRotationPlansResponse__Output as _lastmile_v1_ListRotationPlansResponse__Output } from './lastmile/v1/ListRotationPlansResponse.ts';
import type { ListRotationsRequest as _lastmile_v1_ListRotationsRequest, ListRotationsRequest__Output as _lastmile_v1_ListRotationsRequest__Output } from './lastmile/v1/ListRotationsRequest.ts';
import type { ListRotationsResponse as _lastmile_v1_ListRotationsResponse, ListRotationsResponse__Output as _lastmile_v1_ListRotationsResponse__Output } from './lastmile/v1/ListRotationsResponse.ts';
import type { ListTokenChangesRequest as _lastmile_v1_ListTokenChangesRequest, ListTokenChangesRequest__Output as _lastmile_v1_ListTokenChangesRequest__Output } from './lastmile/v1/ListTokenChangesRequest.ts';
import type { ListTokenChangesResponse as _lastmile_v1_ListTokenChangesResponse, ListTokenChangesResponse__Output as _lastmile_v1_ListTokenChangesResponse__Output } from './lastmile/v1/ListTokenChangesResponse.ts';
import type { ListTokenObjectsRequest as _lastmile_v1_ListTokenObjectsRequest, ListTokenObjectsRequest__Output as _lastmile_v1_ListTokenObjectsRequest__Output } from './lastmile/v1/ListTokenObjectsRequest.ts';
import type { ListTokenObjectsResponse as _lastmile_v1_ListTokenObjectsResponse, ListTokenObjectsResponse__Output as _lastmile_v1_ListTokenObjectsResponse__Output } from './lastmile/v1/ListTokenObjectsResponse.ts';
import type { ListTokensRequest as _lastmile_v1_ListTokensRequest, ListTokensRequest__Output as _lastmile_v1_ListTokensRequest__Output } from './lastmile/v1/ListTokensRequest.ts';
import type { ListTokensResponse as _lastmile_v1_ListTokensResponse, ListTokensResponse__Output as _lastmile_v1_ListTokensResponse__Output } from './lastmile/v1/ListTokensResponse.ts';
import type { ListUnknownVersionsRequest as _lastmile_v1_ListUnknownVersionsRequest, ListUnknownVersionsRequest__Output as _lastmile_v1_ListUnknownVersionsRequest__Output } from './lastmile/v1/ListUnknownVersionsRequest.ts';
import type { ListUnknownVersionsResponse as _lastmile_v1_ListUnknownVersionsResponse, ListUnknownVersionsResponse__Output as _lastmile_v1_ListUnknownVersionsResponse__Output } from './lastmile/v1/ListUnknownVersionsResponse.ts';
import type { LogLoss as _lastmile_v1_LogLoss, LogLoss__Output as _lastmile_v1_LogLoss__Output } from './lastmile/v1/LogLoss.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from './lastmile/v1/LogPosition.ts';
import type { LogStart as _lastmile_v1_LogStart, LogStart__Output as _lastmile_v1_LogStart__Output } from './lastmile/v1/LogStart.ts';
import type { LoggedEntry as _lastmile_v1_LoggedEntry, LoggedEntry__Output as _lastmile_v1_LoggedEntry__Output } from './lastmile/v1/LoggedEntry.ts';
import type { LowerMinDecryptVersionRequest as _lastmile_v1_LowerMinDecryptVersionRequest, LowerMinDecryptVersionRequest__Output as _lastmile_v1_LowerMinDecryptVersionRequest__Output } from './lastmile/v1/LowerMinDecryptVersionRequest.ts';
import type { LowerMinDecryptVersionResponse as _lastmile_v1_LowerMinDecryptVersionResponse, LowerMinDecryptVersionResponse__Output as _lastmile_v1_LowerMinDecryptVersionResponse__Output } from './lastmile/v1/LowerMinDecryptVersionResponse.ts';
import type { MemberAddress as _lastmile_v1_MemberAddress, MemberAddress__Output as _lastmile_v1_MemberAddress__Output } from './lastmile/v1/MemberAddress.ts';
import type { MissingVersion as _lastmile_v1_MissingVersion, MissingVersion__Output as _lastmile_v1_MissingVersion__Output } from './lastmile/v1/MissingVersion.ts';
import type { NodeStatus as _lastmile_v1_NodeStatus, NodeStatus__Output as _lastmile_v1_NodeStatus__Output } from './lastmile/v1/NodeStatus.ts';
import type { Outstanding as _lastmile_v1_Outstanding, Outstanding__Output as _lastmile_v1_Outstanding__Output } from './lastmile/v1/Outstanding.ts';
import type { Owned as _lastmile_v1_Owned, Owned__Output as _lastmile_v1_Owned__Output } from './lastmile/v1/Owned.ts';
import type { PauseRotationPlanRequest as _lastmile_v1_PauseRotationPlanRequest, PauseRotationPlanRequest__Output as _lastmile_v1_PauseRotationPlanRequest__Output } from './lastmile/v1/PauseRotationPlanRequest.ts';
import type { PauseRotationPlanResponse as _lastmile_v1_PauseRotationPlanResponse, PauseRotationPlanResponse__Output as _lastmile_v1_PauseRotationPlanResponse__Output } from './lastmile/v1/PauseRotationPlanResponse.ts';
import type { PauseRotationRequest as _lastmile_v1_PauseRotationRequest, PauseRotationRequest__Output as _lastmile_v1_PauseRotationRequest__Output } from './lastmile/v1/PauseRotationRequest.ts';
import type { PauseRotationResponse as _lastmile_v1_PauseRotationResponse, PauseRotationResponse__Output as _lastmile_v1_PauseRotationResponse__Output } from './lastmile/v1/PauseRotationResponse.ts';
import type { PlanRotationsRequest as _lastmile_v1_PlanRotationsRequest, PlanRotationsRequest__Output as _lastmile_v1_PlanRotationsRequest__Output } from './lastmile/v1/PlanRotationsRequest.ts';
import type { PlanRotationsResponse as _lastmile_v1_PlanRotationsResponse, PlanRotationsResponse__Output as _lastmile_v1_PlanRotationsResponse__Output } from './lastmile/v1/PlanRotationsResponse.ts';
import type { PlannedKeys as _lastmile_v1_PlannedKeys, PlannedKeys__Output as _lastmile_v1_PlannedKeys__Output } from './lastmile/v1/PlannedKeys.ts';
import type { PolicyActivation as _lastmile_v1_PolicyActivation, PolicyActivation__Output as _lastmile_v1_PolicyActivation__Output } from './lastmile/v1/PolicyActivation.ts';
import type { PolicyEdit as _lastmile_v1_PolicyEdit, PolicyEdit__Output as _lastmile_v1_PolicyEdit__Output } from './lastmile/v1/PolicyEdit.ts';
import type { PolicyFinding as _lastmile_v1_PolicyFinding, PolicyFinding__Output as _lastmile_v1_PolicyFinding__Output } from './lastmile/v1/PolicyFinding.ts';
import type { PolicyGains as _lastmile_v1_PolicyGains, PolicyGains__Output as _lastmile_v1_PolicyGains__Output } from './lastmile/v1/PolicyGains.ts';
import type { PolicyStage as _lastmile_v1_PolicyStage, PolicyStage__Output as _lastmile_v1_PolicyStage__Output } from './lastmile/v1/PolicyStage.ts';
import type { PolicyStageBroker as _lastmile_v1_PolicyStageBroker, PolicyStageBroker__Output as _lastmile_v1_PolicyStageBroker__Output } from './lastmile/v1/PolicyStageBroker.ts';
import type { PolicyStagePlan as _lastmile_v1_PolicyStagePlan, PolicyStagePlan__Output as _lastmile_v1_PolicyStagePlan__Output } from './lastmile/v1/PolicyStagePlan.ts';
import type { PoolKeyStatus as _lastmile_v1_PoolKeyStatus, PoolKeyStatus__Output as _lastmile_v1_PoolKeyStatus__Output } from './lastmile/v1/PoolKeyStatus.ts';
import type { PossibleCopy as _lastmile_v1_PossibleCopy, PossibleCopy__Output as _lastmile_v1_PossibleCopy__Output } from './lastmile/v1/PossibleCopy.ts';
import type { PrepareKeyVersionRequest as _lastmile_v1_PrepareKeyVersionRequest, PrepareKeyVersionRequest__Output as _lastmile_v1_PrepareKeyVersionRequest__Output } from './lastmile/v1/PrepareKeyVersionRequest.ts';
import type { PrepareKeyVersionResponse as _lastmile_v1_PrepareKeyVersionResponse, PrepareKeyVersionResponse__Output as _lastmile_v1_PrepareKeyVersionResponse__Output } from './lastmile/v1/PrepareKeyVersionResponse.ts';
import type { ProcessStatus as _lastmile_v1_ProcessStatus, ProcessStatus__Output as _lastmile_v1_ProcessStatus__Output } from './lastmile/v1/ProcessStatus.ts';
import type { ProposePolicyRequest as _lastmile_v1_ProposePolicyRequest, ProposePolicyRequest__Output as _lastmile_v1_ProposePolicyRequest__Output } from './lastmile/v1/ProposePolicyRequest.ts';
import type { ProposePolicyResponse as _lastmile_v1_ProposePolicyResponse, ProposePolicyResponse__Output as _lastmile_v1_ProposePolicyResponse__Output } from './lastmile/v1/ProposePolicyResponse.ts';
import type { PublicationStatus as _lastmile_v1_PublicationStatus, PublicationStatus__Output as _lastmile_v1_PublicationStatus__Output } from './lastmile/v1/PublicationStatus.ts';
import type { PublishedCrl as _lastmile_v1_PublishedCrl, PublishedCrl__Output as _lastmile_v1_PublishedCrl__Output } from './lastmile/v1/PublishedCrl.ts';
import type { PublishedKeySet as _lastmile_v1_PublishedKeySet, PublishedKeySet__Output as _lastmile_v1_PublishedKeySet__Output } from './lastmile/v1/PublishedKeySet.ts';
import type { QueryRequest as _lastmile_v1_QueryRequest, QueryRequest__Output as _lastmile_v1_QueryRequest__Output } from './lastmile/v1/QueryRequest.ts';
import type { QueryResponse as _lastmile_v1_QueryResponse, QueryResponse__Output as _lastmile_v1_QueryResponse__Output } from './lastmile/v1/QueryResponse.ts';
import type { RaiseMinDecryptVersionRequest as _lastmile_v1_RaiseMinDecryptVersionRequest, RaiseMinDecryptVersionRequest__Output as _lastmile_v1_RaiseMinDecryptVersionRequest__Output } from './lastmile/v1/RaiseMinDecryptVersionRequest.ts';
import type { RaiseMinDecryptVersionResponse as _lastmile_v1_RaiseMinDecryptVersionResponse, RaiseMinDecryptVersionResponse__Output as _lastmile_v1_RaiseMinDecryptVersionResponse__Output } from './lastmile/v1/RaiseMinDecryptVersionResponse.ts';
import type { ReadTileRequest as _lastmile_v1_ReadTileRequest, ReadTileRequest__Output as _lastmile_v1_ReadTileRequest__Output } from './lastmile/v1/ReadTileRequest.ts';
import type { ReadTileResponse as _lastmile_v1_ReadTileResponse, ReadTileResponse__Output as _lastmile_v1_ReadTileResponse__Output } from './lastmile/v1/ReadTileResponse.ts';
import type { ReadmitTokenRequest as _lastmile_v1_ReadmitTokenRequest, ReadmitTokenRequest__Output as _lastmile_v1_ReadmitTokenRequest__Output } from './lastmile/v1/ReadmitTokenRequest.ts';
import type { ReadmitTokenResponse as _lastmile_v1_ReadmitTokenResponse, ReadmitTokenResponse__Output as _lastmile_v1_ReadmitTokenResponse__Output } from './lastmile/v1/ReadmitTokenResponse.ts';
import type { RebuildAuditIndexRequest as _lastmile_v1_RebuildAuditIndexRequest, RebuildAuditIndexRequest__Output as _lastmile_v1_RebuildAuditIndexRequest__Output } from './lastmile/v1/RebuildAuditIndexRequest.ts';
import type { RebuildAuditIndexResponse as _lastmile_v1_RebuildAuditIndexResponse, RebuildAuditIndexResponse__Output as _lastmile_v1_RebuildAuditIndexResponse__Output } from './lastmile/v1/RebuildAuditIndexResponse.ts';
import type { ReconcileRequest as _lastmile_v1_ReconcileRequest, ReconcileRequest__Output as _lastmile_v1_ReconcileRequest__Output } from './lastmile/v1/ReconcileRequest.ts';
import type { ReconcileResponse as _lastmile_v1_ReconcileResponse, ReconcileResponse__Output as _lastmile_v1_ReconcileResponse__Output } from './lastmile/v1/ReconcileResponse.ts';
import type { ReconciledKey as _lastmile_v1_ReconciledKey, ReconciledKey__Output as _lastmile_v1_ReconciledKey__Output } from './lastmile/v1/ReconciledKey.ts';
import type { ReconciledToken as _lastmile_v1_ReconciledToken, ReconciledToken__Output as _lastmile_v1_ReconciledToken__Output } from './lastmile/v1/ReconciledToken.ts';
import type { ReconciliationFinding as _lastmile_v1_ReconciliationFinding, ReconciliationFinding__Output as _lastmile_v1_ReconciliationFinding__Output } from './lastmile/v1/ReconciliationFinding.ts';
import type { RecordFinalLogRequest as _lastmile_v1_RecordFinalLogRequest, RecordFinalLogRequest__Output as _lastmile_v1_RecordFinalLogRequest__Output } from './lastmile/v1/RecordFinalLogRequest.ts';
import type { RecordFinalLogResponse as _lastmile_v1_RecordFinalLogResponse, RecordFinalLogResponse__Output as _lastmile_v1_RecordFinalLogResponse__Output } from './lastmile/v1/RecordFinalLogResponse.ts';
import type { RecordRelintRequest as _lastmile_v1_RecordRelintRequest, RecordRelintRequest__Output as _lastmile_v1_RecordRelintRequest__Output } from './lastmile/v1/RecordRelintRequest.ts';
import type { RecordRelintResponse as _lastmile_v1_RecordRelintResponse, RecordRelintResponse__Output as _lastmile_v1_RecordRelintResponse__Output } from './lastmile/v1/RecordRelintResponse.ts';
import type { RefusedAdoption as _lastmile_v1_RefusedAdoption, RefusedAdoption__Output as _lastmile_v1_RefusedAdoption__Output } from './lastmile/v1/RefusedAdoption.ts';
import type { ReleaseLoginsRequest as _lastmile_v1_ReleaseLoginsRequest, ReleaseLoginsRequest__Output as _lastmile_v1_ReleaseLoginsRequest__Output } from './lastmile/v1/ReleaseLoginsRequest.ts';
import type { ReleaseLoginsResponse as _lastmile_v1_ReleaseLoginsResponse, ReleaseLoginsResponse__Output as _lastmile_v1_ReleaseLoginsResponse__Output } from './lastmile/v1/ReleaseLoginsResponse.ts';
import type { ReloadConfigurationRequest as _lastmile_v1_ReloadConfigurationRequest, ReloadConfigurationRequest__Output as _lastmile_v1_ReloadConfigurationRequest__Output } from './lastmile/v1/ReloadConfigurationRequest.ts';
import type { ReloadConfigurationResponse as _lastmile_v1_ReloadConfigurationResponse, ReloadConfigurationResponse__Output as _lastmile_v1_ReloadConfigurationResponse__Output } from './lastmile/v1/ReloadConfigurationResponse.ts';
import type { ReloadPolicyRequest as _lastmile_v1_ReloadPolicyRequest, ReloadPolicyRequest__Output as _lastmile_v1_ReloadPolicyRequest__Output } from './lastmile/v1/ReloadPolicyRequest.ts';
import type { ReloadPolicyResponse as _lastmile_v1_ReloadPolicyResponse, ReloadPolicyResponse__Output as _lastmile_v1_ReloadPolicyResponse__Output } from './lastmile/v1/ReloadPolicyResponse.ts';
import type { RemedyStep as _lastmile_v1_RemedyStep, RemedyStep__Output as _lastmile_v1_RemedyStep__Output } from './lastmile/v1/RemedyStep.ts';
import type { RemoveClusterMemberRequest as _lastmile_v1_RemoveClusterMemberRequest, RemoveClusterMemberRequest__Output as _lastmile_v1_RemoveClusterMemberRequest__Output } from './lastmile/v1/RemoveClusterMemberRequest.ts';
import type { RemoveClusterMemberResponse as _lastmile_v1_RemoveClusterMemberResponse, RemoveClusterMemberResponse__Output as _lastmile_v1_RemoveClusterMemberResponse__Output } from './lastmile/v1/RemoveClusterMemberResponse.ts';
import type { RemovedClusterMember as _lastmile_v1_RemovedClusterMember, RemovedClusterMember__Output as _lastmile_v1_RemovedClusterMember__Output } from './lastmile/v1/RemovedClusterMember.ts';
import type { RenewalLine as _lastmile_v1_RenewalLine, RenewalLine__Output as _lastmile_v1_RenewalLine__Output } from './lastmile/v1/RenewalLine.ts';
import type { RenewalLines as _lastmile_v1_RenewalLines, RenewalLines__Output as _lastmile_v1_RenewalLines__Output } from './lastmile/v1/RenewalLines.ts';
import type { ReplenishKeyRequest as _lastmile_v1_ReplenishKeyRequest, ReplenishKeyRequest__Output as _lastmile_v1_ReplenishKeyRequest__Output } from './lastmile/v1/ReplenishKeyRequest.ts';
import type { ReplenishKeyResponse as _lastmile_v1_ReplenishKeyResponse, ReplenishKeyResponse__Output as _lastmile_v1_ReplenishKeyResponse__Output } from './lastmile/v1/ReplenishKeyResponse.ts';
import type { Replica as _lastmile_v1_Replica, Replica__Output as _lastmile_v1_Replica__Output } from './lastmile/v1/Replica.ts';
import type { RequestContext as _lastmile_v1_RequestContext, RequestContext__Output as _lastmile_v1_RequestContext__Output } from './lastmile/v1/RequestContext.ts';
import type { Restriction as _lastmile_v1_Restriction, Restriction__Output as _lastmile_v1_Restriction__Output } from './lastmile/v1/Restriction.ts';
import type { ResumeKeyVersionRequest as _lastmile_v1_ResumeKeyVersionRequest, ResumeKeyVersionRequest__Output as _lastmile_v1_ResumeKeyVersionRequest__Output } from './lastmile/v1/ResumeKeyVersionRequest.ts';
import type { ResumeKeyVersionResponse as _lastmile_v1_ResumeKeyVersionResponse, ResumeKeyVersionResponse__Output as _lastmile_v1_ResumeKeyVersionResponse__Output } from './lastmile/v1/ResumeKeyVersionResponse.ts';
import type { ResumeRotationPlanRequest as _lastmile_v1_ResumeRotationPlanRequest, ResumeRotationPlanRequest__Output as _lastmile_v1_ResumeRotationPlanRequest__Output } from './lastmile/v1/ResumeRotationPlanRequest.ts';
import type { ResumeRotationPlanResponse as _lastmile_v1_ResumeRotationPlanResponse, ResumeRotationPlanResponse__Output as _lastmile_v1_ResumeRotationPlanResponse__Output } from './lastmile/v1/ResumeRotationPlanResponse.ts';
import type { ResumeRotationRequest as _lastmile_v1_ResumeRotationRequest, ResumeRotationRequest__Output as _lastmile_v1_ResumeRotationRequest__Output } from './lastmile/v1/ResumeRotationRequest.ts';
import type { ResumeRotationResponse as _lastmile_v1_ResumeRotationResponse, ResumeRotationResponse__Output as _lastmile_v1_ResumeRotationResponse__Output } from './lastmile/v1/ResumeRotationResponse.ts';
import type { RetireKeyVersionsRequest as _lastmile_v1_RetireKeyVersionsRequest, RetireKeyVersionsRequest__Output as _lastmile_v1_RetireKeyVersionsRequest__Output } from './lastmile/v1/RetireKeyVersionsRequest.ts';
import type { RetireKeyVersionsResponse as _lastmile_v1_RetireKeyVersionsResponse, RetireKeyVersionsResponse__Output as _lastmile_v1_RetireKeyVersionsResponse__Output } from './lastmile/v1/RetireKeyVersionsResponse.ts';
import type { RevokeCertificatesRequest as _lastmile_v1_RevokeCertificatesRequest, RevokeCertificatesRequest__Output as _lastmile_v1_RevokeCertificatesRequest__Output } from './lastmile/v1/RevokeCertificatesRequest.ts';
import type { RevokeCertificatesResponse as _lastmile_v1_RevokeCertificatesResponse, RevokeCertificatesResponse__Output as _lastmile_v1_RevokeCertificatesResponse__Output } from './lastmile/v1/RevokeCertificatesResponse.ts';
import type { RewriteJournalRequest as _lastmile_v1_RewriteJournalRequest, RewriteJournalRequest__Output as _lastmile_v1_RewriteJournalRequest__Output } from './lastmile/v1/RewriteJournalRequest.ts';
import type { RewriteJournalResponse as _lastmile_v1_RewriteJournalResponse, RewriteJournalResponse__Output as _lastmile_v1_RewriteJournalResponse__Output } from './lastmile/v1/RewriteJournalResponse.ts';
import type { RollBackBrokerRequest as _lastmile_v1_RollBackBrokerRequest, RollBackBrokerRequest__Output as _lastmile_v1_RollBackBrokerRequest__Output } from './lastmile/v1/RollBackBrokerRequest.ts';
import type { RollBackBrokerResponse as _lastmile_v1_RollBackBrokerResponse, RollBackBrokerResponse__Output as _lastmile_v1_RollBackBrokerResponse__Output } from './lastmile/v1/RollBackBrokerResponse.ts';
import type { RollBackRotationRequest as _lastmile_v1_RollBackRotationRequest, RollBackRotationRequest__Output as _lastmile_v1_RollBackRotationRequest__Output } from './lastmile/v1/RollBackRotationRequest.ts';
import type { RollBackRotationResponse as _lastmile_v1_RollBackRotationResponse, RollBackRotationResponse__Output as _lastmile_v1_RollBackRotationResponse__Output } from './lastmile/v1/RollBackRotationResponse.ts';
import type { RotateKeyRequest as _lastmile_v1_RotateKeyRequest, RotateKeyRequest__Output as _lastmile_v1_RotateKeyRequest__Output } from './lastmile/v1/RotateKeyRequest.ts';
import type { RotateKeyResponse as _lastmile_v1_RotateKeyResponse, RotateKeyResponse__Output as _lastmile_v1_RotateKeyResponse__Output } from './lastmile/v1/RotateKeyResponse.ts';
import type { RotateLogKeyRequest as _lastmile_v1_RotateLogKeyRequest, RotateLogKeyRequest__Output as _lastmile_v1_RotateLogKeyRequest__Output } from './lastmile/v1/RotateLogKeyRequest.ts';
import type { RotateLogKeyResponse as _lastmile_v1_RotateLogKeyResponse, RotateLogKeyResponse__Output as _lastmile_v1_RotateLogKeyResponse__Output } from './lastmile/v1/RotateLogKeyResponse.ts';
import type { Rotation as _lastmile_v1_Rotation, Rotation__Output as _lastmile_v1_Rotation__Output } from './lastmile/v1/Rotation.ts';
import type { RotationForecast as _lastmile_v1_RotationForecast, RotationForecast__Output as _lastmile_v1_RotationForecast__Output } from './lastmile/v1/RotationForecast.ts';
import type { RotationPlan as _lastmile_v1_RotationPlan, RotationPlan__Output as _lastmile_v1_RotationPlan__Output } from './lastmile/v1/RotationPlan.ts';
import type { RotationPlanSettings as _lastmile_v1_RotationPlanSettings, RotationPlanSettings__Output as _lastmile_v1_RotationPlanSettings__Output } from './lastmile/v1/RotationPlanSettings.ts';
import type { RotationSchedule as _lastmile_v1_RotationSchedule, RotationSchedule__Output as _lastmile_v1_RotationSchedule__Output } from './lastmile/v1/RotationSchedule.ts';
import type { RuleExplanation as _lastmile_v1_RuleExplanation, RuleExplanation__Output as _lastmile_v1_RuleExplanation__Output } from './lastmile/v1/RuleExplanation.ts';
import type { SetTenantPolicyRequest as _lastmile_v1_SetTenantPolicyRequest, SetTenantPolicyRequest__Output as _lastmile_v1_SetTenantPolicyRequest__Output } from './lastmile/v1/SetTenantPolicyRequest.ts';
import type { SetTenantPolicyResponse as _lastmile_v1_SetTenantPolicyResponse, SetTenantPolicyResponse__Output as _lastmile_v1_SetTenantPolicyResponse__Output } from './lastmile/v1/SetTenantPolicyResponse.ts';
import type { SinkStatus as _lastmile_v1_SinkStatus, SinkStatus__Output as _lastmile_v1_SinkStatus__Output } from './lastmile/v1/SinkStatus.ts';
import type { SnapshotStateRequest as _lastmile_v1_SnapshotStateRequest, SnapshotStateRequest__Output as _lastmile_v1_SnapshotStateRequest__Output } from './lastmile/v1/SnapshotStateRequest.ts';
import type { SnapshotStateResponse as _lastmile_v1_SnapshotStateResponse, SnapshotStateResponse__Output as _lastmile_v1_SnapshotStateResponse__Output } from './lastmile/v1/SnapshotStateResponse.ts';
import type { StartRotationPlanRequest as _lastmile_v1_StartRotationPlanRequest, StartRotationPlanRequest__Output as _lastmile_v1_StartRotationPlanRequest__Output } from './lastmile/v1/StartRotationPlanRequest.ts';
import type { StartRotationPlanResponse as _lastmile_v1_StartRotationPlanResponse, StartRotationPlanResponse__Output as _lastmile_v1_StartRotationPlanResponse__Output } from './lastmile/v1/StartRotationPlanResponse.ts';
import type { SuspendKeyVersionRequest as _lastmile_v1_SuspendKeyVersionRequest, SuspendKeyVersionRequest__Output as _lastmile_v1_SuspendKeyVersionRequest__Output } from './lastmile/v1/SuspendKeyVersionRequest.ts';
import type { SuspendKeyVersionResponse as _lastmile_v1_SuspendKeyVersionResponse, SuspendKeyVersionResponse__Output as _lastmile_v1_SuspendKeyVersionResponse__Output } from './lastmile/v1/SuspendKeyVersionResponse.ts';
import type { SwapModuleRequest as _lastmile_v1_SwapModuleRequest, SwapModuleRequest__Output as _lastmile_v1_SwapModuleRequest__Output } from './lastmile/v1/SwapModuleRequest.ts';
import type { SwapModuleResponse as _lastmile_v1_SwapModuleResponse, SwapModuleResponse__Output as _lastmile_v1_SwapModuleResponse__Output } from './lastmile/v1/SwapModuleResponse.ts';
import type { TailRequest as _lastmile_v1_TailRequest, TailRequest__Output as _lastmile_v1_TailRequest__Output } from './lastmile/v1/TailRequest.ts';
import type { TailResponse as _lastmile_v1_TailResponse, TailResponse__Output as _lastmile_v1_TailResponse__Output } from './lastmile/v1/TailResponse.ts';
import type { TakeOffReplicasRequest as _lastmile_v1_TakeOffReplicasRequest, TakeOffReplicasRequest__Output as _lastmile_v1_TakeOffReplicasRequest__Output } from './lastmile/v1/TakeOffReplicasRequest.ts';
import type { TakeOffReplicasResponse as _lastmile_v1_TakeOffReplicasResponse, TakeOffReplicasResponse__Output as _lastmile_v1_TakeOffReplicasResponse__Output } from './lastmile/v1/TakeOffReplicasResponse.ts';
import type { TenantRecord as _lastmile_v1_TenantRecord, TenantRecord__Output as _lastmile_v1_TenantRecord__Output } from './lastmile/v1/TenantRecord.ts';
import type { TheftRecovery as _lastmile_v1_TheftRecovery, TheftRecovery__Output as _lastmile_v1_TheftRecovery__Output } from './lastmile/v1/TheftRecovery.ts';
import type { TokenCertificate as _lastmile_v1_TokenCertificate, TokenCertificate__Output as _lastmile_v1_TokenCertificate__Output } from './lastmile/v1/TokenCertificate.ts';
import type { TokenChange as _lastmile_v1_TokenChange, TokenChange__Output as _lastmile_v1_TokenChange__Output } from './lastmile/v1/TokenChange.ts';
import type { TokenObject as _lastmile_v1_TokenObject, TokenObject__Output as _lastmile_v1_TokenObject__Output } from './lastmile/v1/TokenObject.ts';
import type { TokenOutage as _lastmile_v1_TokenOutage, TokenOutage__Output as _lastmile_v1_TokenOutage__Output } from './lastmile/v1/TokenOutage.ts';
import type { TokenStatus as _lastmile_v1_TokenStatus, TokenStatus__Output as _lastmile_v1_TokenStatus__Output } from './lastmile/v1/TokenStatus.ts';
import type { TrustDomainStatus as _lastmile_v1_TrustDomainStatus, TrustDomainStatus__Output as _lastmile_v1_TrustDomainStatus__Output } from './lastmile/v1/TrustDomainStatus.ts';
import type { UnblockTokenRequest as _lastmile_v1_UnblockTokenRequest, UnblockTokenRequest__Output as _lastmile_v1_UnblockTokenRequest__Output } from './lastmile/v1/UnblockTokenRequest.ts';
import type { UnblockTokenResponse as _lastmile_v1_UnblockTokenResponse, UnblockTokenResponse__Output as _lastmile_v1_UnblockTokenResponse__Output } from './lastmile/v1/UnblockTokenResponse.ts';
import type { UnconfirmedBroker as _lastmile_v1_UnconfirmedBroker, UnconfirmedBroker__Output as _lastmile_v1_UnconfirmedBroker__Output } from './lastmile/v1/UnconfirmedBroker.ts';
import type { UndrainTokenRequest as _lastmile_v1_UndrainTokenRequest, UndrainTokenRequest__Output as _lastmile_v1_UndrainTokenRequest__Output } from './lastmile/v1/UndrainTokenRequest.ts';
import type { UndrainTokenResponse as _lastmile_v1_UndrainTokenResponse, UndrainTokenResponse__Output as _lastmile_v1_UndrainTokenResponse__Output } from './lastmile/v1/UndrainTokenResponse.ts';
import type { UnfreezeRequest as _lastmile_v1_UnfreezeRequest, UnfreezeRequest__Output as _lastmile_v1_UnfreezeRequest__Output } from './lastmile/v1/UnfreezeRequest.ts';
import type { UnfreezeResponse as _lastmile_v1_UnfreezeResponse, UnfreezeResponse__Output as _lastmile_v1_UnfreezeResponse__Output } from './lastmile/v1/UnfreezeResponse.ts';
import type { UnknownObject as _lastmile_v1_UnknownObject, UnknownObject__Output as _lastmile_v1_UnknownObject__Output } from './lastmile/v1/UnknownObject.ts';
import type { UnknownObjectName as _lastmile_v1_UnknownObjectName, UnknownObjectName__Output as _lastmile_v1_UnknownObjectName__Output } from './lastmile/v1/UnknownObjectName.ts';
import type { UnsearchedToken as _lastmile_v1_UnsearchedToken, UnsearchedToken__Output as _lastmile_v1_UnsearchedToken__Output } from './lastmile/v1/UnsearchedToken.ts';
import type { UpgradeBrokerRequest as _lastmile_v1_UpgradeBrokerRequest, UpgradeBrokerRequest__Output as _lastmile_v1_UpgradeBrokerRequest__Output } from './lastmile/v1/UpgradeBrokerRequest.ts';
import type { UpgradeBrokerResponse as _lastmile_v1_UpgradeBrokerResponse, UpgradeBrokerResponse__Output as _lastmile_v1_UpgradeBrokerResponse__Output } from './lastmile/v1/UpgradeBrokerResponse.ts';
import type { UseTotal as _lastmile_v1_UseTotal, UseTotal__Output as _lastmile_v1_UseTotal__Output } from './lastmile/v1/UseTotal.ts';
import type { VersionRetirement as _lastmile_v1_VersionRetirement, VersionRetirement__Output as _lastmile_v1_VersionRetirement__Output } from './lastmile/v1/VersionRetirement.ts';
import type { WeakenedQuorum as _lastmile_v1_WeakenedQuorum, WeakenedQuorum__Output as _lastmile_v1_WeakenedQuorum__Output } from './lastmile/v1/WeakenedQuorum.ts';
import type { WitnessStatus as _lastmile_v1_WitnessStatus, WitnessStatus__Output as _lastmile_v1_WitnessStatus__Output } from './lastmile/v1/WitnessStatus.ts';
import type { WrappedKey as _lastmile_v1_WrappedKey, WrappedKey__Output as _lastmile_v1_WrappedKey__Output } from './lastmile/v1/WrappedKey.ts';

type SubtypeConstructor<Constructor extends new (...args: any) => any, Subtype> = {
  new(...args: ConstructorParameters<Constructor>): Subtype;
};

export interface ProtoGrpcType {
  lastmile: {
    v1: {
      AbortPolicyStageRequest: MessageTypeDefinition<_lastmile_v1_AbortPolicyStageRequest, _lastmile_v1_AbortPolicyStageRequest__Output>
      AbortPolicyStageResponse: MessageTypeDefinition<_lastmile_v1_AbortPolicyStageResponse, _lastmile_v1_AbortPolicyStageResponse__Output>
      AcceptClockRequest: MessageTypeDefinition<_lastmile_v1_AcceptClockRequest, _lastmile_v1_AcceptClockRequest__Output>
      AcceptClockResponse: MessageTypeDefinition<_lastmile_v1_AcceptClockResponse, _lastmile_v1_AcceptClockResponse__Output>
      AcceptGapRequest: MessageTypeDefinition<_lastmile_v1_AcceptGapRequest, _lastmile_v1_AcceptGapRequest__Output>
      AcceptGapResponse: MessageTypeDefinition<_lastmile_v1_AcceptGapResponse, _lastmile_v1_AcceptGapResponse__Output>
      AcceptTokenRequest: MessageTypeDefinition<_lastmile_v1_AcceptTokenRequest, _lastmile_v1_AcceptTokenRequest__Output>
      AcceptTokenResponse: MessageTypeDefinition<_lastmile_v1_AcceptTokenResponse, _lastmile_v1_AcceptTokenResponse__Output>
      AcceptedGap: MessageTypeDefinition<_lastmile_v1_AcceptedGap, _lastmile_v1_AcceptedGap__Output>
      AcknowledgeAnomaliesRequest: MessageTypeDefinition<_lastmile_v1_AcknowledgeAnomaliesRequest, _lastmile_v1_AcknowledgeAnomaliesRequest__Output>
      AcknowledgeAnomaliesResponse: MessageTypeDefinition<_lastmile_v1_AcknowledgeAnomaliesResponse, _lastmile_v1_AcknowledgeAnomaliesResponse__Output>
      AcknowledgeFindingsRequest: MessageTypeDefinition<_lastmile_v1_AcknowledgeFindingsRequest, _lastmile_v1_AcknowledgeFindingsRequest__Output>
      AcknowledgeFindingsResponse: MessageTypeDefinition<_lastmile_v1_AcknowledgeFindingsResponse, _lastmile_v1_AcknowledgeFindingsResponse__Output>
      ActivateKeyVersionRequest: MessageTypeDefinition<_lastmile_v1_ActivateKeyVersionRequest, _lastmile_v1_ActivateKeyVersionRequest__Output>
      ActivateKeyVersionResponse: MessageTypeDefinition<_lastmile_v1_ActivateKeyVersionResponse, _lastmile_v1_ActivateKeyVersionResponse__Output>
      ActivatePolicyRequest: MessageTypeDefinition<_lastmile_v1_ActivatePolicyRequest, _lastmile_v1_ActivatePolicyRequest__Output>
      ActivatePolicyResponse: MessageTypeDefinition<_lastmile_v1_ActivatePolicyResponse, _lastmile_v1_ActivatePolicyResponse__Output>
      AddClusterMemberRequest: MessageTypeDefinition<_lastmile_v1_AddClusterMemberRequest, _lastmile_v1_AddClusterMemberRequest__Output>
      AddClusterMemberResponse: MessageTypeDefinition<_lastmile_v1_AddClusterMemberResponse, _lastmile_v1_AddClusterMemberResponse__Output>
      Admin: SubtypeConstructor<typeof grpc.Client, _lastmile_v1_AdminClient> & { service: _lastmile_v1_AdminDefinition }
      AdoptUnknownVersionsRequest: MessageTypeDefinition<_lastmile_v1_AdoptUnknownVersionsRequest, _lastmile_v1_AdoptUnknownVersionsRequest__Output>
      AdoptUnknownVersionsResponse: MessageTypeDefinition<_lastmile_v1_AdoptUnknownVersionsResponse, _lastmile_v1_AdoptUnknownVersionsResponse__Output>
      Alarm: MessageTypeDefinition<_lastmile_v1_Alarm, _lastmile_v1_Alarm__Output>
      AlarmCause: MessageTypeDefinition<_lastmile_v1_AlarmCause, _lastmile_v1_AlarmCause__Output>
      AnomalyFinding: MessageTypeDefinition<_lastmile_v1_AnomalyFinding, _lastmile_v1_AnomalyFinding__Output>
      AttestBrokerRequest: MessageTypeDefinition<_lastmile_v1_AttestBrokerRequest, _lastmile_v1_AttestBrokerRequest__Output>
      AttestBrokerResponse: MessageTypeDefinition<_lastmile_v1_AttestBrokerResponse, _lastmile_v1_AttestBrokerResponse__Output>
      Audit: SubtypeConstructor<typeof grpc.Client, _lastmile_v1_AuditClient> & { service: _lastmile_v1_AuditDefinition }
      BindKeyVersionRequest: MessageTypeDefinition<_lastmile_v1_BindKeyVersionRequest, _lastmile_v1_BindKeyVersionRequest__Output>
      BindKeyVersionResponse: MessageTypeDefinition<_lastmile_v1_BindKeyVersionResponse, _lastmile_v1_BindKeyVersionResponse__Output>
      BrokerFiles: MessageTypeDefinition<_lastmile_v1_BrokerFiles, _lastmile_v1_BrokerFiles__Output>
      BrokerStatus: MessageTypeDefinition<_lastmile_v1_BrokerStatus, _lastmile_v1_BrokerStatus__Output>
      BudgetCounter: MessageTypeDefinition<_lastmile_v1_BudgetCounter, _lastmile_v1_BudgetCounter__Output>
      CancelRotationPlanRequest: MessageTypeDefinition<_lastmile_v1_CancelRotationPlanRequest, _lastmile_v1_CancelRotationPlanRequest__Output>
      CancelRotationPlanResponse: MessageTypeDefinition<_lastmile_v1_CancelRotationPlanResponse, _lastmile_v1_CancelRotationPlanResponse__Output>
      CertificateSelection: MessageTypeDefinition<_lastmile_v1_CertificateSelection, _lastmile_v1_CertificateSelection__Output>
      CertificateStatus: MessageTypeDefinition<_lastmile_v1_CertificateStatus, _lastmile_v1_CertificateStatus__Output>
      ChangePinRequest: MessageTypeDefinition<_lastmile_v1_ChangePinRequest, _lastmile_v1_ChangePinRequest__Output>
      ChangePinResponse: MessageTypeDefinition<_lastmile_v1_ChangePinResponse, _lastmile_v1_ChangePinResponse__Output>
      CheckPolicyRequest: MessageTypeDefinition<_lastmile_v1_CheckPolicyRequest, _lastmile_v1_CheckPolicyRequest__Output>
      CheckPolicyResponse: MessageTypeDefinition<_lastmile_v1_CheckPolicyResponse, _lastmile_v1_CheckPolicyResponse__Output>
      ClockStatus: MessageTypeDefinition<_lastmile_v1_ClockStatus, _lastmile_v1_ClockStatus__Output>
      ClusterMember: MessageTypeDefinition<_lastmile_v1_ClusterMember, _lastmile_v1_ClusterMember__Output>
      CompromiseKeyVersionRequest: MessageTypeDefinition<_lastmile_v1_CompromiseKeyVersionRequest, _lastmile_v1_CompromiseKeyVersionRequest__Output>
      CompromiseKeyVersionResponse: MessageTypeDefinition<_lastmile_v1_CompromiseKeyVersionResponse, _lastmile_v1_CompromiseKeyVersionResponse__Output>
      ConfigurationChange: MessageTypeDefinition<_lastmile_v1_ConfigurationChange, _lastmile_v1_ConfigurationChange__Output>
      ConfirmRotationRequest: MessageTypeDefinition<_lastmile_v1_ConfirmRotationRequest, _lastmile_v1_ConfirmRotationRequest__Output>
      ConfirmRotationResponse: MessageTypeDefinition<_lastmile_v1_ConfirmRotationResponse, _lastmile_v1_ConfirmRotationResponse__Output>
      Confirmation: MessageTypeDefinition<_lastmile_v1_Confirmation, _lastmile_v1_Confirmation__Output>
      Confirmed: MessageTypeDefinition<_lastmile_v1_Confirmed, _lastmile_v1_Confirmed__Output>
      CountRequest: MessageTypeDefinition<_lastmile_v1_CountRequest, _lastmile_v1_CountRequest__Output>
      CountResponse: MessageTypeDefinition<_lastmile_v1_CountResponse, _lastmile_v1_CountResponse__Output>
      CountUsesRequest: MessageTypeDefinition<_lastmile_v1_CountUsesRequest, _lastmile_v1_CountUsesRequest__Output>
      CountUsesResponse: MessageTypeDefinition<_lastmile_v1_CountUsesResponse, _lastmile_v1_CountUsesResponse__Output>
      CreateCsrRequest: MessageTypeDefinition<_lastmile_v1_CreateCsrRequest, _lastmile_v1_CreateCsrRequest__Output>
      CreateCsrResponse: MessageTypeDefinition<_lastmile_v1_CreateCsrResponse, _lastmile_v1_CreateCsrResponse__Output>
      CreateKeyRequest: MessageTypeDefinition<_lastmile_v1_CreateKeyRequest, _lastmile_v1_CreateKeyRequest__Output>
      CreateKeyResponse: MessageTypeDefinition<_lastmile_v1_CreateKeyResponse, _lastmile_v1_CreateKeyResponse__Output>
      Csr: MessageTypeDefinition<_lastmile_v1_Csr, _lastmile_v1_Csr__Output>
      DeactivateKeyVersionRequest: MessageTypeDefinition<_lastmile_v1_DeactivateKeyVersionRequest, _lastmile_v1_DeactivateKeyVersionRequest__Output>
      DeactivateKeyVersionResponse: MessageTypeDefinition<_lastmile_v1_DeactivateKeyVersionResponse, _lastmile_v1_DeactivateKeyVersionResponse__Output>
      DeclarePinChangeRequest: MessageTypeDefinition<_lastmile_v1_DeclarePinChangeRequest, _lastmile_v1_DeclarePinChangeRequest__Output>
      DeclarePinChangeResponse: MessageTypeDefinition<_lastmile_v1_DeclarePinChangeResponse, _lastmile_v1_DeclarePinChangeResponse__Output>
      DestroyKeyVersionRequest: MessageTypeDefinition<_lastmile_v1_DestroyKeyVersionRequest, _lastmile_v1_DestroyKeyVersionRequest__Output>
      DestroyKeyVersionResponse: MessageTypeDefinition<_lastmile_v1_DestroyKeyVersionResponse, _lastmile_v1_DestroyKeyVersionResponse__Output>
      DiffConfigurationRequest: MessageTypeDefinition<_lastmile_v1_DiffConfigurationRequest, _lastmile_v1_DiffConfigurationRequest__Output>
      DiffConfigurationResponse: MessageTypeDefinition<_lastmile_v1_DiffConfigurationResponse, _lastmile_v1_DiffConfigurationResponse__Output>
      DismissCertificatesRequest: MessageTypeDefinition<_lastmile_v1_DismissCertificatesRequest, _lastmile_v1_DismissCertificatesRequest__Output>
      DismissCertificatesResponse: MessageTypeDefinition<_lastmile_v1_DismissCertificatesResponse, _lastmile_v1_DismissCertificatesResponse__Output>
      DismissUnknownVersionsRequest: MessageTypeDefinition<_lastmile_v1_DismissUnknownVersionsRequest, _lastmile_v1_DismissUnknownVersionsRequest__Output>
      DismissUnknownVersionsResponse: MessageTypeDefinition<_lastmile_v1_DismissUnknownVersionsResponse, _lastmile_v1_DismissUnknownVersionsResponse__Output>
      DrainBrokerRequest: MessageTypeDefinition<_lastmile_v1_DrainBrokerRequest, _lastmile_v1_DrainBrokerRequest__Output>
      DrainBrokerResponse: MessageTypeDefinition<_lastmile_v1_DrainBrokerResponse, _lastmile_v1_DrainBrokerResponse__Output>
      DrainTokenRequest: MessageTypeDefinition<_lastmile_v1_DrainTokenRequest, _lastmile_v1_DrainTokenRequest__Output>
      DrainTokenResponse: MessageTypeDefinition<_lastmile_v1_DrainTokenResponse, _lastmile_v1_DrainTokenResponse__Output>
      DueCertificate: MessageTypeDefinition<_lastmile_v1_DueCertificate, _lastmile_v1_DueCertificate__Output>
      EntryCondition: MessageTypeDefinition<_lastmile_v1_EntryCondition, _lastmile_v1_EntryCondition__Output>
      EntryExplanation: MessageTypeDefinition<_lastmile_v1_EntryExplanation, _lastmile_v1_EntryExplanation__Output>
      EntryFilter: MessageTypeDefinition<_lastmile_v1_EntryFilter, _lastmile_v1_EntryFilter__Output>
      EntryGroup: MessageTypeDefinition<_lastmile_v1_EntryGroup, _lastmile_v1_EntryGroup__Output>
      ExistingObject: MessageTypeDefinition<_lastmile_v1_ExistingObject, _lastmile_v1_ExistingObject__Output>
      ExpectFindingsRequest: MessageTypeDefinition<_lastmile_v1_ExpectFindingsRequest, _lastmile_v1_ExpectFindingsRequest__Output>
      ExpectFindingsResponse: MessageTypeDefinition<_lastmile_v1_ExpectFindingsResponse, _lastmile_v1_ExpectFindingsResponse__Output>
      ExpectedPattern: MessageTypeDefinition<_lastmile_v1_ExpectedPattern, _lastmile_v1_ExpectedPattern__Output>
      ExplainPolicyRequest: MessageTypeDefinition<_lastmile_v1_ExplainPolicyRequest, _lastmile_v1_ExplainPolicyRequest__Output>
      ExplainPolicyResponse: MessageTypeDefinition<_lastmile_v1_ExplainPolicyResponse, _lastmile_v1_ExplainPolicyResponse__Output>
      ExplainedRefusal: MessageTypeDefinition<_lastmile_v1_ExplainedRefusal, _lastmile_v1_ExplainedRefusal__Output>
      ExportRequest: MessageTypeDefinition<_lastmile_v1_ExportRequest, _lastmile_v1_ExportRequest__Output>
      ExportResponse: MessageTypeDefinition<_lastmile_v1_ExportResponse, _lastmile_v1_ExportResponse__Output>
      ExposedVersion: MessageTypeDefinition<_lastmile_v1_ExposedVersion, _lastmile_v1_ExposedVersion__Output>
      FinalVersionTotals: MessageTypeDefinition<_lastmile_v1_FinalVersionTotals, _lastmile_v1_FinalVersionTotals__Output>
      FormerMemberLog: MessageTypeDefinition<_lastmile_v1_FormerMemberLog, _lastmile_v1_FormerMemberLog__Output>
      FreezeRecord: MessageTypeDefinition<_lastmile_v1_FreezeRecord, _lastmile_v1_FreezeRecord__Output>
      FreezeRequest: MessageTypeDefinition<_lastmile_v1_FreezeRequest, _lastmile_v1_FreezeRequest__Output>
      FreezeResponse: MessageTypeDefinition<_lastmile_v1_FreezeResponse, _lastmile_v1_FreezeResponse__Output>
      GetAccessRequest: MessageTypeDefinition<_lastmile_v1_GetAccessRequest, _lastmile_v1_GetAccessRequest__Output>
      GetAccessResponse: MessageTypeDefinition<_lastmile_v1_GetAccessResponse, _lastmile_v1_GetAccessResponse__Output>
      GetCheckpointRequest: MessageTypeDefinition<_lastmile_v1_GetCheckpointRequest, _lastmile_v1_GetCheckpointRequest__Output>
      GetCheckpointResponse: MessageTypeDefinition<_lastmile_v1_GetCheckpointResponse, _lastmile_v1_GetCheckpointResponse__Output>
      GetEntryRequest: MessageTypeDefinition<_lastmile_v1_GetEntryRequest, _lastmile_v1_GetEntryRequest__Output>
      GetEntryResponse: MessageTypeDefinition<_lastmile_v1_GetEntryResponse, _lastmile_v1_GetEntryResponse__Output>
      GetEvidenceRequest: MessageTypeDefinition<_lastmile_v1_GetEvidenceRequest, _lastmile_v1_GetEvidenceRequest__Output>
      GetEvidenceResponse: MessageTypeDefinition<_lastmile_v1_GetEvidenceResponse, _lastmile_v1_GetEvidenceResponse__Output>
      GetKeyRequest: MessageTypeDefinition<_lastmile_v1_GetKeyRequest, _lastmile_v1_GetKeyRequest__Output>
      GetKeyResponse: MessageTypeDefinition<_lastmile_v1_GetKeyResponse, _lastmile_v1_GetKeyResponse__Output>
      GetOutstandingRequest: MessageTypeDefinition<_lastmile_v1_GetOutstandingRequest, _lastmile_v1_GetOutstandingRequest__Output>
      GetOutstandingResponse: MessageTypeDefinition<_lastmile_v1_GetOutstandingResponse, _lastmile_v1_GetOutstandingResponse__Output>
      GetPolicyRequest: MessageTypeDefinition<_lastmile_v1_GetPolicyRequest, _lastmile_v1_GetPolicyRequest__Output>
      GetPolicyResponse: MessageTypeDefinition<_lastmile_v1_GetPolicyResponse, _lastmile_v1_GetPolicyResponse__Output>
      GetPolicyStageRequest: MessageTypeDefinition<_lastmile_v1_GetPolicyStageRequest, _lastmile_v1_GetPolicyStageRequest__Output>
      GetPolicyStageResponse: MessageTypeDefinition<_lastmile_v1_GetPolicyStageResponse, _lastmile_v1_GetPolicyStageResponse__Output>
      GetProofRequest: MessageTypeDefinition<_lastmile_v1_GetProofRequest, _lastmile_v1_GetProofRequest__Output>
      GetProofResponse: MessageTypeDefinition<_lastmile_v1_GetProofResponse, _lastmile_v1_GetProofResponse__Output>
      GetReadmissionRequest: MessageTypeDefinition<_lastmile_v1_GetReadmissionRequest, _lastmile_v1_GetReadmissionRequest__Output>
      GetReadmissionResponse: MessageTypeDefinition<_lastmile_v1_GetReadmissionResponse, _lastmile_v1_GetReadmissionResponse__Output>
      GetStatusRequest: MessageTypeDefinition<_lastmile_v1_GetStatusRequest, _lastmile_v1_GetStatusRequest__Output>
      GetStatusResponse: MessageTypeDefinition<_lastmile_v1_GetStatusResponse, _lastmile_v1_GetStatusResponse__Output>
      GetTenantPolicyRequest: MessageTypeDefinition<_lastmile_v1_GetTenantPolicyRequest, _lastmile_v1_GetTenantPolicyRequest__Output>
      GetTenantPolicyResponse: MessageTypeDefinition<_lastmile_v1_GetTenantPolicyResponse, _lastmile_v1_GetTenantPolicyResponse__Output>
      GetUpgradeRequest: MessageTypeDefinition<_lastmile_v1_GetUpgradeRequest, _lastmile_v1_GetUpgradeRequest__Output>
      GetUpgradeResponse: MessageTypeDefinition<_lastmile_v1_GetUpgradeResponse, _lastmile_v1_GetUpgradeResponse__Output>
      GoOnWithoutRequest: MessageTypeDefinition<_lastmile_v1_GoOnWithoutRequest, _lastmile_v1_GoOnWithoutRequest__Output>
      GoOnWithoutResponse: MessageTypeDefinition<_lastmile_v1_GoOnWithoutResponse, _lastmile_v1_GoOnWithoutResponse__Output>
      HoldLoginsRequest: MessageTypeDefinition<_lastmile_v1_HoldLoginsRequest, _lastmile_v1_HoldLoginsRequest__Output>
      HoldLoginsResponse: MessageTypeDefinition<_lastmile_v1_HoldLoginsResponse, _lastmile_v1_HoldLoginsResponse__Output>
      ImportKeyRequest: MessageTypeDefinition<_lastmile_v1_ImportKeyRequest, _lastmile_v1_ImportKeyRequest__Output>
      ImportKeyResponse: MessageTypeDefinition<_lastmile_v1_ImportKeyResponse, _lastmile_v1_ImportKeyResponse__Output>
      IssuedCertificate: MessageTypeDefinition<_lastmile_v1_IssuedCertificate, _lastmile_v1_IssuedCertificate__Output>
      KeyChanges: MessageTypeDefinition<_lastmile_v1_KeyChanges, _lastmile_v1_KeyChanges__Output>
      KeyConsumer: MessageTypeDefinition<_lastmile_v1_KeyConsumer, _lastmile_v1_KeyConsumer__Output>
      KeyVersion: MessageTypeDefinition<_lastmile_v1_KeyVersion, _lastmile_v1_KeyVersion__Output>
      LastRead: MessageTypeDefinition<_lastmile_v1_LastRead, _lastmile_v1_LastRead__Output>
      ListBudgetsRequest: MessageTypeDefinition<_lastmile_v1_ListBudgetsRequest, _lastmile_v1_ListBudgetsRequest__Output>
      ListBudgetsResponse: MessageTypeDefinition<_lastmile_v1_ListBudgetsResponse, _lastmile_v1_ListBudgetsResponse__Output>
      ListCertificatesRequest: MessageTypeDefinition<_lastmile_v1_ListCertificatesRequest, _lastmile_v1_ListCertificatesRequest__Output>
      ListCertificatesResponse: MessageTypeDefinition<_lastmile_v1_ListCertificatesResponse, _lastmile_v1_ListCertificatesResponse__Output>
      ListFindingsRequest: MessageTypeDefinition<_lastmile_v1_ListFindingsRequest, _lastmile_v1_ListFindingsRequest__Output>
      ListFindingsResponse: MessageTypeDefinition<_lastmile_v1_ListFindingsResponse, _lastmile_v1_ListFindingsResponse__Output>
      ListFormerMembersRequest: MessageTypeDefinition<_lastmile_v1_ListFormerMembersRequest, _lastmile_v1_ListFormerMembersRequest__Output>
      ListFormerMembersResponse: MessageTypeDefinition<_lastmile_v1_ListFormerMembersResponse, _lastmile_v1_ListFormerMembersResponse__Output>
      ListFreezesRequest: MessageTypeDefinition<_lastmile_v1_ListFreezesRequest, _lastmile_v1_ListFreezesRequest__Output>
      ListFreezesResponse: MessageTypeDefinition<_lastmile_v1_ListFreezesResponse, _lastmile_v1_ListFreezesResponse__Output>
      ListKeyConsumersRequest: MessageTypeDefinition<_lastmile_v1_ListKeyConsumersRequest, _lastmile_v1_ListKeyConsumersRequest__Output>
      ListKeyConsumersResponse: MessageTypeDefinition<_lastmile_v1_ListKeyConsumersResponse, _lastmile_v1_ListKeyConsumersResponse__Output>
      ListKeyVersionsRequest: MessageTypeDefinition<_lastmile_v1_ListKeyVersionsRequest, _lastmile_v1_ListKeyVersionsRequest__Output>
      ListKeyVersionsResponse: MessageTypeDefinition<_lastmile_v1_ListKeyVersionsResponse, _lastmile_v1_ListKeyVersionsResponse__Output>
      ListOwnersRequest: MessageTypeDefinition<_lastmile_v1_ListOwnersRequest, _lastmile_v1_ListOwnersRequest__Output>
      ListOwnersResponse: MessageTypeDefinition<_lastmile_v1_ListOwnersResponse, _lastmile_v1_ListOwnersResponse__Output>
      ListPoliciesRequest: MessageTypeDefinition<_lastmile_v1_ListPoliciesRequest, _lastmile_v1_ListPoliciesRequest__Output>
      ListPoliciesResponse: MessageTypeDefinition<_lastmile_v1_ListPoliciesResponse, _lastmile_v1_ListPoliciesResponse__Output>
      ListRotationPlansRequest: MessageTypeDefinition<_lastmile_v1_ListRotationPlansRequest, _lastmile_v1_ListRotationPlansRequest__Output>
      ListRotationPlansResponse: MessageTypeDefinition<_lastmile_v1_ListRotationPlansResponse, _lastmile_v1_ListRotationPlansResponse__Output>
      ListRotationsRequest: MessageTypeDefinition<_lastmile_v1_ListRotationsRequest, _lastmile_v1_ListRotationsRequest__Output>
      ListRotationsResponse: MessageTypeDefinition<_lastmile_v1_ListRotationsResponse, _lastmile_v1_ListRotationsResponse__Output>
      ListTokenChangesRequest: MessageTypeDefinition<_lastmile_v1_ListTokenChangesRequest, _lastmile_v1_ListTokenChangesRequest__Output>
      ListTokenChangesResponse: MessageTypeDefinition<_lastmile_v1_ListTokenChangesResponse, _lastmile_v1_ListTokenChangesResponse__Output>
      ListTokenObjectsRequest: MessageTypeDefinition<_lastmile_v1_ListTokenObjectsRequest, _lastmile_v1_ListTokenObjectsRequest__Output>
      ListTokenObjectsResponse: MessageTypeDefinition<_lastmile_v1_ListTokenObjectsResponse, _lastmile_v1_ListTokenObjectsResponse__Output>
      ListTokensRequest: MessageTypeDefinition<_lastmile_v1_ListTokensRequest, _lastmile_v1_ListTokensRequest__Output>
      ListTokensResponse: MessageTypeDefinition<_lastmile_v1_ListTokensResponse, _lastmile_v1_ListTokensResponse__Output>
      ListUnknownVersionsRequest: MessageTypeDefinition<_lastmile_v1_ListUnknownVersionsRequest, _lastmile_v1_ListUnknownVersionsRequest__Output>
      ListUnknownVersionsResponse: MessageTypeDefinition<_lastmile_v1_ListUnknownVersionsResponse, _lastmile_v1_ListUnknownVersionsResponse__Output>
      LogLoss: MessageTypeDefinition<_lastmile_v1_LogLoss, _lastmile_v1_LogLoss__Output>
      LogPosition: MessageTypeDefinition<_lastmile_v1_LogPosition, _lastmile_v1_LogPosition__Output>
      LogStart: MessageTypeDefinition<_lastmile_v1_LogStart, _lastmile_v1_LogStart__Output>
      LoggedEntry: MessageTypeDefinition<_lastmile_v1_LoggedEntry, _lastmile_v1_LoggedEntry__Output>
      LowerMinDecryptVersionRequest: MessageTypeDefinition<_lastmile_v1_LowerMinDecryptVersionRequest, _lastmile_v1_LowerMinDecryptVersionRequest__Output>
      LowerMinDecryptVersionResponse: MessageTypeDefinition<_lastmile_v1_LowerMinDecryptVersionResponse, _lastmile_v1_LowerMinDecryptVersionResponse__Output>
      MemberAddress: MessageTypeDefinition<_lastmile_v1_MemberAddress, _lastmile_v1_MemberAddress__Output>
      MissingVersion: MessageTypeDefinition<_lastmile_v1_MissingVersion, _lastmile_v1_MissingVersion__Output>
      NodeStatus: MessageTypeDefinition<_lastmile_v1_NodeStatus, _lastmile_v1_NodeStatus__Output>
      Outstanding: MessageTypeDefinition<_lastmile_v1_Outstanding, _lastmile_v1_Outstanding__Output>
      Owned: MessageTypeDefinition<_lastmile_v1_Owned, _lastmile_v1_Owned__Output>
      PauseRotationPlanRequest: MessageTypeDefinition<_lastmile_v1_PauseRotationPlanRequest, _lastmile_v1_PauseRotationPlanRequest__Output>
      PauseRotationPlanResponse: MessageTypeDefinition<_lastmile_v1_PauseRotationPlanResponse, _lastmile_v1_PauseRotationPlanResponse__Output>
      PauseRotationRequest: MessageTypeDefinition<_lastmile_v1_PauseRotationRequest, _lastmile_v1_PauseRotationRequest__Output>
      PauseRotationResponse: MessageTypeDefinition<_lastmile_v1_PauseRotationResponse, _lastmile_v1_PauseRotationResponse__Output>
      PlanRotationsRequest: MessageTypeDefinition<_lastmile_v1_PlanRotationsRequest, _lastmile_v1_PlanRotationsRequest__Output>
      PlanRotationsResponse: MessageTypeDefinition<_lastmile_v1_PlanRotationsResponse, _lastmile_v1_PlanRotationsResponse__Output>
      PlannedKeys: MessageTypeDefinition<_lastmile_v1_PlannedKeys, _lastmile_v1_PlannedKeys__Output>
      PolicyActivation: MessageTypeDefinition<_lastmile_v1_PolicyActivation, _lastmile_v1_PolicyActivation__Output>
      PolicyEdit: MessageTypeDefinition<_lastmile_v1_PolicyEdit, _lastmile_v1_PolicyEdit__Output>
      PolicyFinding: MessageTypeDefinition<_lastmile_v1_PolicyFinding, _lastmile_v1_PolicyFinding__Output>
      PolicyGains: MessageTypeDefinition<_lastmile_v1_PolicyGains, _lastmile_v1_PolicyGains__Output>
      PolicyStage: MessageTypeDefinition<_lastmile_v1_PolicyStage, _lastmile_v1_PolicyStage__Output>
      PolicyStageBroker: MessageTypeDefinition<_lastmile_v1_PolicyStageBroker, _lastmile_v1_PolicyStageBroker__Output>
      PolicyStagePlan: MessageTypeDefinition<_lastmile_v1_PolicyStagePlan, _lastmile_v1_PolicyStagePlan__Output>
      PoolKeyStatus: MessageTypeDefinition<_lastmile_v1_PoolKeyStatus, _lastmile_v1_PoolKeyStatus__Output>
      PossibleCopy: MessageTypeDefinition<_lastmile_v1_PossibleCopy, _lastmile_v1_PossibleCopy__Output>
      PrepareKeyVersionRequest: MessageTypeDefinition<_lastmile_v1_PrepareKeyVersionRequest, _lastmile_v1_PrepareKeyVersionRequest__Output>
      PrepareKeyVersionResponse: MessageTypeDefinition<_lastmile_v1_PrepareKeyVersionResponse, _lastmile_v1_PrepareKeyVersionResponse__Output>
      ProcessStatus: MessageTypeDefinition<_lastmile_v1_ProcessStatus, _lastmile_v1_ProcessStatus__Output>
      ProposePolicyRequest: MessageTypeDefinition<_lastmile_v1_ProposePolicyRequest, _lastmile_v1_ProposePolicyRequest__Output>
      ProposePolicyResponse: MessageTypeDefinition<_lastmile_v1_ProposePolicyResponse, _lastmile_v1_ProposePolicyResponse__Output>
      PublicationStatus: MessageTypeDefinition<_lastmile_v1_PublicationStatus, _lastmile_v1_PublicationStatus__Output>
      PublishedCrl: MessageTypeDefinition<_lastmile_v1_PublishedCrl, _lastmile_v1_PublishedCrl__Output>
      PublishedKeySet: MessageTypeDefinition<_lastmile_v1_PublishedKeySet, _lastmile_v1_PublishedKeySet__Output>
      QueryRequest: MessageTypeDefinition<_lastmile_v1_QueryRequest, _lastmile_v1_QueryRequest__Output>
      QueryResponse: MessageTypeDefinition<_lastmile_v1_QueryResponse, _lastmile_v1_QueryResponse__Output>
      RaiseMinDecryptVersionRequest: MessageTypeDefinition<_lastmile_v1_RaiseMinDecryptVersionRequest, _lastmile_v1_RaiseMinDecryptVersionRequest__Output>
      RaiseMinDecryptVersionResponse: MessageTypeDefinition<_lastmile_v1_RaiseMinDecryptVersionResponse, _lastmile_v1_RaiseMinDecryptVersionResponse__Output>
      ReadTileRequest: MessageTypeDefinition<_lastmile_v1_ReadTileRequest, _lastmile_v1_ReadTileRequest__Output>
      ReadTileResponse: MessageTypeDefinition<_lastmile_v1_ReadTileResponse, _lastmile_v1_ReadTileResponse__Output>
      ReadmitTokenRequest: MessageTypeDefinition<_lastmile_v1_ReadmitTokenRequest, _lastmile_v1_ReadmitTokenRequest__Output>
      ReadmitTokenResponse: MessageTypeDefinition<_lastmile_v1_ReadmitTokenResponse, _lastmile_v1_ReadmitTokenResponse__Output>
      RebuildAuditIndexRequest: MessageTypeDefinition<_lastmile_v1_RebuildAuditIndexRequest, _lastmile_v1_RebuildAuditIndexRequest__Output>
      RebuildAuditIndexResponse: MessageTypeDefinition<_lastmile_v1_RebuildAuditIndexResponse, _lastmile_v1_RebuildAuditIndexResponse__Output>
      ReconcileRequest: MessageTypeDefinition<_lastmile_v1_ReconcileRequest, _lastmile_v1_ReconcileRequest__Output>
      ReconcileResponse: MessageTypeDefinition<_lastmile_v1_ReconcileResponse, _lastmile_v1_ReconcileResponse__Output>
      ReconciledKey: MessageTypeDefinition<_lastmile_v1_ReconciledKey, _lastmile_v1_ReconciledKey__Output>
      ReconciledToken: MessageTypeDefinition<_lastmile_v1_ReconciledToken, _lastmile_v1_ReconciledToken__Output>
      ReconciliationFinding: MessageTypeDefinition<_lastmile_v1_ReconciliationFinding, _lastmile_v1_ReconciliationFinding__Output>
      RecordFinalLogRequest: MessageTypeDefinition<_lastmile_v1_RecordFinalLogRequest, _lastmile_v1_RecordFinalLogRequest__Output>
      RecordFinalLogResponse: MessageTypeDefinition<_lastmile_v1_RecordFinalLogResponse, _lastmile_v1_RecordFinalLogResponse__Output>
      RecordRelintRequest: MessageTypeDefinition<_lastmile_v1_RecordRelintRequest, _lastmile_v1_RecordRelintRequest__Output>
      RecordRelintResponse: MessageTypeDefinition<_lastmile_v1_RecordRelintResponse, _lastmile_v1_RecordRelintResponse__Output>
      RefusedAdoption: MessageTypeDefinition<_lastmile_v1_RefusedAdoption, _lastmile_v1_RefusedAdoption__Output>
      ReleaseLoginsRequest: MessageTypeDefinition<_lastmile_v1_ReleaseLoginsRequest, _lastmile_v1_ReleaseLoginsRequest__Output>
      ReleaseLoginsResponse: MessageTypeDefinition<_lastmile_v1_ReleaseLoginsResponse, _lastmile_v1_ReleaseLoginsResponse__Output>
      ReloadConfigurationRequest: MessageTypeDefinition<_lastmile_v1_ReloadConfigurationRequest, _lastmile_v1_ReloadConfigurationRequest__Output>
      ReloadConfigurationResponse: MessageTypeDefinition<_lastmile_v1_ReloadConfigurationResponse, _lastmile_v1_ReloadConfigurationResponse__Output>
      ReloadPolicyRequest: MessageTypeDefinition<_lastmile_v1_ReloadPolicyRequest, _lastmile_v1_ReloadPolicyRequest__Output>
      ReloadPolicyResponse: MessageTypeDefinition<_lastmile_v1_ReloadPolicyResponse, _lastmile_v1_ReloadPolicyResponse__Output>
      RemedyStep: MessageTypeDefinition<_lastmile_v1_RemedyStep, _lastmile_v1_RemedyStep__Output>
      RemoveClusterMemberRequest: MessageTypeDefinition<_lastmile_v1_RemoveClusterMemberRequest, _lastmile_v1_RemoveClusterMemberRequest__Output>
      RemoveClusterMemberResponse: MessageTypeDefinition<_lastmile_v1_RemoveClusterMemberResponse, _lastmile_v1_RemoveClusterMemberResponse__Output>
      RemovedClusterMember: MessageTypeDefinition<_lastmile_v1_RemovedClusterMember, _lastmile_v1_RemovedClusterMember__Output>
      RenewalLine: MessageTypeDefinition<_lastmile_v1_RenewalLine, _lastmile_v1_RenewalLine__Output>
      RenewalLines: MessageTypeDefinition<_lastmile_v1_RenewalLines, _lastmile_v1_RenewalLines__Output>
      ReplenishKeyRequest: MessageTypeDefinition<_lastmile_v1_ReplenishKeyRequest, _lastmile_v1_ReplenishKeyRequest__Output>
      ReplenishKeyResponse: MessageTypeDefinition<_lastmile_v1_ReplenishKeyResponse, _lastmile_v1_ReplenishKeyResponse__Output>
      Replica: MessageTypeDefinition<_lastmile_v1_Replica, _lastmile_v1_Replica__Output>
      RequestContext: MessageTypeDefinition<_lastmile_v1_RequestContext, _lastmile_v1_RequestContext__Output>
      Restriction: MessageTypeDefinition<_lastmile_v1_Restriction, _lastmile_v1_Restriction__Output>
      ResumeKeyVersionRequest: MessageTypeDefinition<_lastmile_v1_ResumeKeyVersionRequest, _lastmile_v1_ResumeKeyVersionRequest__Output>
      ResumeKeyVersionResponse: MessageTypeDefinition<_lastmile_v1_ResumeKeyVersionResponse, _lastmile_v1_ResumeKeyVersionResponse__Output>
      ResumeRotationPlanRequest: MessageTypeDefinition<_lastmile_v1_ResumeRotationPlanRequest, _lastmile_v1_ResumeRotationPlanRequest__Output>
      ResumeRotationPlanResponse: MessageTypeDefinition<_lastmile_v1_ResumeRotationPlanResponse, _lastmile_v1_ResumeRotationPlanResponse__Output>
      ResumeRotationRequest: MessageTypeDefinition<_lastmile_v1_ResumeRotationRequest, _lastmile_v1_ResumeRotationRequest__Output>
      ResumeRotationResponse: MessageTypeDefinition<_lastmile_v1_ResumeRotationResponse, _lastmile_v1_ResumeRotationResponse__Output>
      RetireKeyVersionsRequest: MessageTypeDefinition<_lastmile_v1_RetireKeyVersionsRequest, _lastmile_v1_RetireKeyVersionsRequest__Output>
      RetireKeyVersionsResponse: MessageTypeDefinition<_lastmile_v1_RetireKeyVersionsResponse, _lastmile_v1_RetireKeyVersionsResponse__Output>
      RevokeCertificatesRequest: MessageTypeDefinition<_lastmile_v1_RevokeCertificatesRequest, _lastmile_v1_RevokeCertificatesRequest__Output>
      RevokeCertificatesResponse: MessageTypeDefinition<_lastmile_v1_RevokeCertificatesResponse, _lastmile_v1_RevokeCertificatesResponse__Output>
      RewriteJournalRequest: MessageTypeDefinition<_lastmile_v1_RewriteJournalRequest, _lastmile_v1_RewriteJournalRequest__Output>
      RewriteJournalResponse: MessageTypeDefinition<_lastmile_v1_RewriteJournalResponse, _lastmile_v1_RewriteJournalResponse__Output>
      RollBackBrokerRequest: MessageTypeDefinition<_lastmile_v1_RollBackBrokerRequest, _lastmile_v1_RollBackBrokerRequest__Output>
      RollBackBrokerResponse: MessageTypeDefinition<_lastmile_v1_RollBackBrokerResponse, _lastmile_v1_RollBackBrokerResponse__Output>
      RollBackRotationRequest: MessageTypeDefinition<_lastmile_v1_RollBackRotationRequest, _lastmile_v1_RollBackRotationRequest__Output>
      RollBackRotationResponse: MessageTypeDefinition<_lastmile_v1_RollBackRotationResponse, _lastmile_v1_RollBackRotationResponse__Output>
      RotateKeyRequest: MessageTypeDefinition<_lastmile_v1_RotateKeyRequest, _lastmile_v1_RotateKeyRequest__Output>
      RotateKeyResponse: MessageTypeDefinition<_lastmile_v1_RotateKeyResponse, _lastmile_v1_RotateKeyResponse__Output>
      RotateLogKeyRequest: MessageTypeDefinition<_lastmile_v1_RotateLogKeyRequest, _lastmile_v1_RotateLogKeyRequest__Output>
      RotateLogKeyResponse: MessageTypeDefinition<_lastmile_v1_RotateLogKeyResponse, _lastmile_v1_RotateLogKeyResponse__Output>
      Rotation: MessageTypeDefinition<_lastmile_v1_Rotation, _lastmile_v1_Rotation__Output>
      RotationForecast: MessageTypeDefinition<_lastmile_v1_RotationForecast, _lastmile_v1_RotationForecast__Output>
      RotationPlan: MessageTypeDefinition<_lastmile_v1_RotationPlan, _lastmile_v1_RotationPlan__Output>
      RotationPlanSettings: MessageTypeDefinition<_lastmile_v1_RotationPlanSettings, _lastmile_v1_RotationPlanSettings__Output>
      RotationSchedule: MessageTypeDefinition<_lastmile_v1_RotationSchedule, _lastmile_v1_RotationSchedule__Output>
      RuleExplanation: MessageTypeDefinition<_lastmile_v1_RuleExplanation, _lastmile_v1_RuleExplanation__Output>
      SetTenantPolicyRequest: MessageTypeDefinition<_lastmile_v1_SetTenantPolicyRequest, _lastmile_v1_SetTenantPolicyRequest__Output>
      SetTenantPolicyResponse: MessageTypeDefinition<_lastmile_v1_SetTenantPolicyResponse, _lastmile_v1_SetTenantPolicyResponse__Output>
      SinkStatus: MessageTypeDefinition<_lastmile_v1_SinkStatus, _lastmile_v1_SinkStatus__Output>
      SnapshotStateRequest: MessageTypeDefinition<_lastmile_v1_SnapshotStateRequest, _lastmile_v1_SnapshotStateRequest__Output>
      SnapshotStateResponse: MessageTypeDefinition<_lastmile_v1_SnapshotStateResponse, _lastmile_v1_SnapshotStateResponse__Output>
      StartRotationPlanRequest: MessageTypeDefinition<_lastmile_v1_StartRotationPlanRequest, _lastmile_v1_StartRotationPlanRequest__Output>
      StartRotationPlanResponse: MessageTypeDefinition<_lastmile_v1_StartRotationPlanResponse, _lastmile_v1_StartRotationPlanResponse__Output>
      SuspendKeyVersionRequest: MessageTypeDefinition<_lastmile_v1_SuspendKeyVersionRequest, _lastmile_v1_SuspendKeyVersionRequest__Output>
      SuspendKeyVersionResponse: MessageTypeDefinition<_lastmile_v1_SuspendKeyVersionResponse, _lastmile_v1_SuspendKeyVersionResponse__Output>
      SwapModuleRequest: MessageTypeDefinition<_lastmile_v1_SwapModuleRequest, _lastmile_v1_SwapModuleRequest__Output>
      SwapModuleResponse: MessageTypeDefinition<_lastmile_v1_SwapModuleResponse, _lastmile_v1_SwapModuleResponse__Output>
      TailRequest: MessageTypeDefinition<_lastmile_v1_TailRequest, _lastmile_v1_TailRequest__Output>
      TailResponse: MessageTypeDefinition<_lastmile_v1_TailResponse, _lastmile_v1_TailResponse__Output>
      TakeOffReplicasRequest: MessageTypeDefinition<_lastmile_v1_TakeOffReplicasRequest, _lastmile_v1_TakeOffReplicasRequest__Output>
      TakeOffReplicasResponse: MessageTypeDefinition<_lastmile_v1_TakeOffReplicasResponse, _lastmile_v1_TakeOffReplicasResponse__Output>
      TenantRecord: MessageTypeDefinition<_lastmile_v1_TenantRecord, _lastmile_v1_TenantRecord__Output>
      TheftRecovery: MessageTypeDefinition<_lastmile_v1_TheftRecovery, _lastmile_v1_TheftRecovery__Output>
      TokenCertificate: MessageTypeDefinition<_lastmile_v1_TokenCertificate, _lastmile_v1_TokenCertificate__Output>
      TokenChange: MessageTypeDefinition<_lastmile_v1_TokenChange, _lastmile_v1_TokenChange__Output>
      TokenObject: MessageTypeDefinition<_lastmile_v1_TokenObject, _lastmile_v1_TokenObject__Output>
      TokenOutage: MessageTypeDefinition<_lastmile_v1_TokenOutage, _lastmile_v1_TokenOutage__Output>
      TokenStatus: MessageTypeDefinition<_lastmile_v1_TokenStatus, _lastmile_v1_TokenStatus__Output>
      TrustDomainStatus: MessageTypeDefinition<_lastmile_v1_TrustDomainStatus, _lastmile_v1_TrustDomainStatus__Output>
      UnblockTokenRequest: MessageTypeDefinition<_lastmile_v1_UnblockTokenRequest, _lastmile_v1_UnblockTokenRequest__Output>
      UnblockTokenResponse: MessageTypeDefinition<_lastmile_v1_UnblockTokenResponse, _lastmile_v1_UnblockTokenResponse__Output>
      UnconfirmedBroker: MessageTypeDefinition<_lastmile_v1_UnconfirmedBroker, _lastmile_v1_UnconfirmedBroker__Output>
      UndrainTokenRequest: MessageTypeDefinition<_lastmile_v1_UndrainTokenRequest, _lastmile_v1_UndrainTokenRequest__Output>
      UndrainTokenResponse: MessageTypeDefinition<_lastmile_v1_UndrainTokenResponse, _lastmile_v1_UndrainTokenResponse__Output>
      UnfreezeRequest: MessageTypeDefinition<_lastmile_v1_UnfreezeRequest, _lastmile_v1_UnfreezeRequest__Output>
      UnfreezeResponse: MessageTypeDefinition<_lastmile_v1_UnfreezeResponse, _lastmile_v1_UnfreezeResponse__Output>
      UnknownObject: MessageTypeDefinition<_lastmile_v1_UnknownObject, _lastmile_v1_UnknownObject__Output>
      UnknownObjectName: MessageTypeDefinition<_lastmile_v1_UnknownObjectName, _lastmile_v1_UnknownObjectName__Output>
      UnsearchedToken: MessageTypeDefinition<_lastmile_v1_UnsearchedToken, _lastmile_v1_UnsearchedToken__Output>
      UpgradeBrokerRequest: MessageTypeDefinition<_lastmile_v1_UpgradeBrokerRequest, _lastmile_v1_UpgradeBrokerRequest__Output>
      UpgradeBrokerResponse: MessageTypeDefinition<_lastmile_v1_UpgradeBrokerResponse, _lastmile_v1_UpgradeBrokerResponse__Output>
      UseTotal: MessageTypeDefinition<_lastmile_v1_UseTotal, _lastmile_v1_UseTotal__Output>
      VersionRetirement: MessageTypeDefinition<_lastmile_v1_VersionRetirement, _lastmile_v1_VersionRetirement__Output>
      WeakenedQuorum: MessageTypeDefinition<_lastmile_v1_WeakenedQuorum, _lastmile_v1_WeakenedQuorum__Output>
      WitnessStatus: MessageTypeDefinition<_lastmile_v1_WitnessStatus, _lastmile_v1_WitnessStatus__Output>
      WrappedKey: MessageTypeDefinition<_lastmile_v1_WrappedKey, _lastmile_v1_WrappedKey__Output>
    }
  }
}

