// Original file: broker/proto/lastmile/v1/admin.proto

import type * as grpc from '@grpc/grpc-js'
import type { MethodDefinition } from '@grpc/proto-loader'
import type { AbortPolicyStageRequest as _lastmile_v1_AbortPolicyStageRequest, AbortPolicyStageRequest__Output as _lastmile_v1_AbortPolicyStageRequest__Output } from '../../lastmile/v1/AbortPolicyStageRequest.ts';
import type { AbortPolicyStageResponse as _lastmile_v1_AbortPolicyStageResponse, AbortPolicyStageResponse__Output as _lastmile_v1_AbortPolicyStageResponse__Output } from '../../lastmile/v1/AbortPolicyStageResponse.ts';
import type { AcceptClockRequest as _lastmile_v1_AcceptClockRequest, AcceptClockRequest__Output as _lastmile_v1_AcceptClockRequest__Output } from '../../lastmile/v1/AcceptClockRequest.ts';
import type { AcceptClockResponse as _lastmile_v1_AcceptClockResponse, AcceptClockResponse__Output as _lastmile_v1_AcceptClockResponse__Output } from '../../lastmile/v1/AcceptClockResponse.ts';
import type { AcceptGapRequest as _lastmile_v1_AcceptGapRequest, AcceptGapRequest__Output as _lastmile_v1_AcceptGapRequest__Output } from '../../lastmile/v1/AcceptGapRequest.ts';
import type { AcceptGapResponse as _lastmile_v1_AcceptGapResponse, AcceptGapResponse__Output as _lastmile_v1_AcceptGapResponse__Output } from '../../lastmile/v1/AcceptGapResponse.ts';
import type { AcceptTokenRequest as _lastmile_v1_AcceptTokenRequest, AcceptTokenRequest__Output as _lastmile_v1_AcceptTokenRequest__Output } from '../../lastmile/v1/AcceptTokenRequest.ts';
import type { AcceptTokenResponse as _lastmile_v1_AcceptTokenResponse, AcceptTokenResponse__Output as _lastmile_v1_AcceptTokenResponse__Output } from '../../lastmile/v1/AcceptTokenResponse.ts';
import type { AcknowledgeAnomaliesRequest as _lastmile_v1_AcknowledgeAnomaliesRequest, AcknowledgeAnomaliesRequest__Output as _lastmile_v1_AcknowledgeAnomaliesRequest__Output } from '../../lastmile/v1/AcknowledgeAnomaliesRequest.ts';
import type { AcknowledgeAnomaliesResponse as _lastmile_v1_AcknowledgeAnomaliesResponse, AcknowledgeAnomaliesResponse__Output as _lastmile_v1_AcknowledgeAnomaliesResponse__Output } from '../../lastmile/v1/AcknowledgeAnomaliesResponse.ts';
import type { AcknowledgeFindingsRequest as _lastmile_v1_AcknowledgeFindingsRequest, AcknowledgeFindingsRequest__Output as _lastmile_v1_AcknowledgeFindingsRequest__Output } from '../../lastmile/v1/AcknowledgeFindingsRequest.ts';
import type { AcknowledgeFindingsResponse as _lastmile_v1_AcknowledgeFindingsResponse, AcknowledgeFindingsResponse__Output as _lastmile_v1_AcknowledgeFindingsResponse__Output } from '../../lastmile/v1/AcknowledgeFindingsResponse.ts';
import type { ActivateKeyVersionRequest as _lastmile_v1_ActivateKeyVersionRequest, ActivateKeyVersionRequest__Output as _lastmile_v1_ActivateKeyVersionRequest__Output } from '../../lastmile/v1/ActivateKeyVersionRequest.ts';
import type { ActivateKeyVersionResponse as _lastmile_v1_ActivateKeyVersionResponse, ActivateKeyVersionResponse__Output as _lastmile_v1_ActivateKeyVersionResponse__Output } from '../../lastmile/v1/ActivateKeyVersionResponse.ts';
import type { ActivatePolicyRequest as _lastmile_v1_ActivatePolicyRequest, ActivatePolicyRequest__Output as _lastmile_v1_ActivatePolicyRequest__Output } from '../../lastmile/v1/ActivatePolicyRequest.ts';
import type { ActivatePolicyResponse as _lastmile_v1_ActivatePolicyResponse, ActivatePolicyResponse__Output as _lastmile_v1_ActivatePolicyResponse__Output } from '../../lastmile/v1/ActivatePolicyResponse.ts';
import type { AddClusterMemberRequest as _lastmile_v1_AddClusterMemberRequest, AddClusterMemberRequest__Output as _lastmile_v1_AddClusterMemberRequest__Output } from '../../lastmile/v1/AddClusterMemberRequest.ts';
import type { AddClusterMemberResponse as _lastmile_v1_AddClusterMemberResponse, AddClusterMemberResponse__Output as _lastmile_v1_AddClusterMemberResponse__Output } from '../../lastmile/v1/AddClusterMemberResponse.ts';
import type { AdoptUnknownVersionsRequest as _lastmile_v1_AdoptUnknownVersionsRequest, AdoptUnknownVersionsRequest__Output as _lastmile_v1_AdoptUnknownVersionsRequest__Output } from '../../lastmile/v1/AdoptUnknownVersionsRequest.ts';
import type { AdoptUnknownVersionsResponse as _lastmile_v1_AdoptUnknownVersionsResponse, AdoptUnknownVersionsResponse__Output as _lastmile_v1_AdoptUnknownVersionsResponse__Output } from '../../lastmile/v1/AdoptUnknownVersionsResponse.ts';
import type { BindKeyVersionRequest as _lastmile_v1_BindKeyVersionRequest, BindKeyVersionRequest__Output as _lastmile_v1_BindKeyVersionRequest__Output } from '../../lastmile/v1/BindKeyVersionRequest.ts';
import type { BindKeyVersionResponse as _lastmile_v1_BindKeyVersionResponse, BindKeyVersionResponse__Output as _lastmile_v1_BindKeyVersionResponse__Output } from '../../lastmile/v1/BindKeyVersionResponse.ts';
import type { CancelRotationPlanRequest as _lastmile_v1_CancelRotationPlanRequest, CancelRotationPlanRequest__Output as _lastmile_v1_CancelRotationPlanRequest__Output } from '../../lastmile/v1/CancelRotationPlanRequest.ts';
import type { CancelRotationPlanResponse as _lastmile_v1_CancelRotationPlanResponse, CancelRotationPlanResponse__Output as _lastmile_v1_CancelRotationPlanResponse__Output } from '../../lastmile/v1/CancelRotationPlanResponse.ts';
import type { ChangePinRequest as _lastmile_v1_ChangePinRequest, ChangePinRequest__Output as _lastmile_v1_ChangePinRequest__Output } from '../../lastmile/v1/ChangePinRequest.ts';
import type { ChangePinResponse as _lastmile_v1_ChangePinResponse, ChangePinResponse__Output as _lastmile_v1_ChangePinResponse__Output } from '../../lastmile/v1/ChangePinResponse.ts';
import type { CheckPolicyRequest as _lastmile_v1_CheckPolicyRequest, CheckPolicyRequest__Output as _lastmile_v1_CheckPolicyRequest__Output } from '../../lastmile/v1/CheckPolicyRequest.ts';
import type { CheckPolicyResponse as _lastmile_v1_CheckPolicyResponse, CheckPolicyResponse__Output as _lastmile_v1_CheckPolicyResponse__Output } from '../../lastmile/v1/CheckPolicyResponse.ts';
import type { CompromiseKeyVersionRequest as _lastmile_v1_CompromiseKeyVersionRequest, CompromiseKeyVersionRequest__Output as _lastmile_v1_CompromiseKeyVersionRequest__Output } from '../../lastmile/v1/CompromiseKeyVersionRequest.ts';
import type { CompromiseKeyVersionResponse as _lastmile_v1_CompromiseKeyVersionResponse, CompromiseKeyVersionResponse__Output as _lastmile_v1_CompromiseKeyVersionResponse__Output } from '../../lastmile/v1/CompromiseKeyVersionResponse.ts';
import type { ConfirmRotationRequest as _lastmile_v1_ConfirmRotationRequest, ConfirmRotationRequest__Output as _lastmile_v1_ConfirmRotationRequest__Output } from '../../lastmile/v1/ConfirmRotationRequest.ts';
import type { ConfirmRotationResponse as _lastmile_v1_ConfirmRotationResponse, ConfirmRotationResponse__Output as _lastmile_v1_ConfirmRotationResponse__Output } from '../../lastmile/v1/ConfirmRotationResponse.ts';
import type { CreateCsrRequest as _lastmile_v1_CreateCsrRequest, CreateCsrRequest__Output as _lastmile_v1_CreateCsrRequest__Output } from '../../lastmile/v1/CreateCsrRequest.ts';
import type { CreateCsrResponse as _lastmile_v1_CreateCsrResponse, CreateCsrResponse__Output as _lastmile_v1_CreateCsrResponse__Output } from '../../lastmile/v1/CreateCsrResponse.ts';
import type { CreateKeyRequest as _lastmile_v1_CreateKeyRequest, CreateKeyRequest__Output as _lastmile_v1_CreateKeyRequest__Output } from '../../lastmile/v1/CreateKeyRequest.ts';
import type { CreateKeyResponse as _lastmile_v1_CreateKeyResponse, CreateKeyResponse__Output as _lastmile_v1_CreateKeyResponse__Output } from '../../lastmile/v1/CreateKeyResponse.ts';
import type { DeactivateKeyVersionRequest as _lastmile_v1_DeactivateKeyVersionRequest, DeactivateKeyVersionRequest__Output as _lastmile_v1_DeactivateKeyVersionRequest__Output } from '../../lastmile/v1/DeactivateKeyVersionRequest.ts';
import type { DeactivateKeyVersionResponse as _lastmile_v1_DeactivateKeyVersionResponse, DeactivateKeyVersionResponse__Output as _lastmile_v1_DeactivateKeyVersionResponse__Output } from '../../lastmile/v1/DeactivateKeyVersionResponse.ts';
import type { DeclarePinChangeRequest as _lastmile_v1_DeclarePinChangeRequest, DeclarePinChangeRequest__Output as _lastmile_v1_DeclarePinChangeRequest__Output } from '../../lastmile/v1/DeclarePinChangeRequest.ts';
import type { DeclarePinChangeResponse as _lastmile_v1_DeclarePinChangeResponse, DeclarePinChangeResponse__Output as _lastmile_v1_DeclarePinChangeResponse__Output } from '../../lastmile/v1/DeclarePinChangeResponse.ts';
import type { DestroyKeyVersionRequest as _lastmile_v1_DestroyKeyVersionRequest, DestroyKeyVersionRequest__Output as _lastmile_v1_DestroyKeyVersionRequest__Output } from '../../lastmile/v1/DestroyKeyVersionRequest.ts';
import type { DestroyKeyVersionResponse as _lastmile_v1_DestroyKeyVersionResponse, DestroyKeyVersionResponse__Output as _lastmile_v1_DestroyKeyVersionResponse__Output } from '../../lastmile/v1/DestroyKeyVersionResponse.ts';
import type { DiffConfigurationRequest as _lastmile_v1_DiffConfigurationRequest, DiffConfigurationRequest__Output as _lastmile_v1_DiffConfigurationRequest__Output } from '../../lastmile/v1/DiffConfigurationRequest.ts';
import type { DiffConfigurationResponse as _lastmile_v1_DiffConfigurationResponse, DiffConfigurationResponse__Output as _lastmile_v1_DiffConfigurationResponse__Output } from '../../lastmile/v1/DiffConfigurationResponse.ts';
import type { DismissCertificatesRequest as _lastmile_v1_DismissCertificatesRequest, DismissCertificatesRequest__Output as _lastmile_v1_DismissCertificatesRequest__Output } from '../../lastmile/v1/DismissCertificatesRequest.ts';
import type { DismissCertificatesResponse as _lastmile_v1_DismissCertificatesResponse, DismissCertificatesResponse__Output as _lastmile_v1_DismissCertificatesResponse__Output } from '../../lastmile/v1/DismissCertificatesResponse.ts';
import type { DismissUnknownVersionsRequest as _lastmile_v1_DismissUnknownVersionsRequest, DismissUnknownVersionsRequest__Output as _lastmile_v1_DismissUnknownVersionsRequest__Output } from '../../lastmile/v1/DismissUnknownVersionsRequest.ts';
import type { DismissUnknownVersionsResponse as _lastmile_v1_DismissUnknownVersionsResponse, DismissUnknownVersionsResponse__Output as _lastmile_v1_DismissUnknownVersionsResponse__Output } from '../../lastmile/v1/DismissUnknownVersionsResponse.ts';
import type { DrainBrokerRequest as _lastmile_v1_DrainBrokerRequest, DrainBrokerRequest__Output as _lastmile_v1_DrainBrokerRequest__Output } from '../../lastmile/v1/DrainBrokerRequest.ts';
import type { DrainBrokerResponse as _lastmile_v1_DrainBrokerResponse, DrainBrokerResponse__Output as _lastmile_v1_DrainBrokerResponse__Output } from '../../lastmile/v1/DrainBrokerResponse.ts';
import type { DrainTokenRequest as _lastmile_v1_DrainTokenRequest, DrainTokenRequest__Output as _lastmile_v1_DrainTokenRequest__Output } from '../../lastmile/v1/DrainTokenRequest.ts';
import type { DrainTokenResponse as _lastmile_v1_DrainTokenResponse, DrainTokenResponse__Output as _lastmile_v1_DrainTokenResponse__Output } from '../../lastmile/v1/DrainTokenResponse.ts';
import type { ExpectFindingsRequest as _lastmile_v1_ExpectFindingsRequest, ExpectFindingsRequest__Output as _lastmile_v1_ExpectFindingsRequest__Output } from '../../lastmile/v1/ExpectFindingsRequest.ts';
import type { ExpectFindingsResponse as _lastmile_v1_ExpectFindingsResponse, ExpectFindingsResponse__Output as _lastmile_v1_ExpectFindingsResponse__Output } from '../../lastmile/v1/ExpectFindingsResponse.ts';
import type { ExplainPolicyRequest as _lastmile_v1_ExplainPolicyRequest, ExplainPolicyRequest__Output as _lastmile_v1_ExplainPolicyRequest__Output } from '../../lastmile/v1/ExplainPolicyRequest.ts';
import type { ExplainPolicyResponse as _lastmile_v1_ExplainPolicyResponse, ExplainPolicyResponse__Output as _lastmile_v1_ExplainPolicyResponse__Output } from '../../lastmile/v1/ExplainPolicyResponse.ts';
import type { FreezeRequest as _lastmile_v1_FreezeRequest, FreezeRequest__Output as _lastmile_v1_FreezeRequest__Output } from '../../lastmile/v1/FreezeRequest.ts';
import type { FreezeResponse as _lastmile_v1_FreezeResponse, FreezeResponse__Output as _lastmile_v1_FreezeResponse__Output } from '../../lastmile/v1/FreezeResponse.ts';
import type { GetKeyRequest as _lastmile_v1_GetKeyRequest, GetKeyRequest__Output as _lastmile_v1_GetKeyRequest__Output } from '../../lastmile/v1/GetKeyRequest.ts';
import type { GetKeyResponse as _lastmile_v1_GetKeyResponse, GetKeyResponse__Output as _lastmile_v1_GetKeyResponse__Output } from '../../lastmile/v1/GetKeyResponse.ts';
import type { GetOutstandingRequest as _lastmile_v1_GetOutstandingRequest, GetOutstandingRequest__Output as _lastmile_v1_GetOutstandingRequest__Output } from '../../lastmile/v1/GetOutstandingRequest.ts';
import type { GetOutstandingResponse as _lastmile_v1_GetOutstandingResponse, GetOutstandingResponse__Output as _lastmile_v1_GetOutstandingResponse__Output } from '../../lastmile/v1/GetOutstandingResponse.ts';
import type { GetPolicyRequest as _lastmile_v1_GetPolicyRequest, GetPolicyRequest__Output as _lastmile_v1_GetPolicyRequest__Output } from '../../lastmile/v1/GetPolicyRequest.ts';
import type { GetPolicyResponse as _lastmile_v1_GetPolicyResponse, GetPolicyResponse__Output as _lastmile_v1_GetPolicyResponse__Output } from '../../lastmile/v1/GetPolicyResponse.ts';
import type { GetPolicyStageRequest as _lastmile_v1_GetPolicyStageRequest, GetPolicyStageRequest__Output as _lastmile_v1_GetPolicyStageRequest__Output } from '../../lastmile/v1/GetPolicyStageRequest.ts';
import type { GetPolicyStageResponse as _lastmile_v1_GetPolicyStageResponse, GetPolicyStageResponse__Output as _lastmile_v1_GetPolicyStageResponse__Output } from '../../lastmile/v1/GetPolicyStageResponse.ts';
import type { GetReadmissionRequest as _lastmile_v1_GetReadmissionRequest, GetReadmissionRequest__Output as _lastmile_v1_GetReadmissionRequest__Output } from '../../lastmile/v1/GetReadmissionRequest.ts';
import type { GetReadmissionResponse as _lastmile_v1_GetReadmissionResponse, GetReadmissionResponse__Output as _lastmile_v1_GetReadmissionResponse__Output } from '../../lastmile/v1/GetReadmissionResponse.ts';
import type { GetStatusRequest as _lastmile_v1_GetStatusRequest, GetStatusRequest__Output as _lastmile_v1_GetStatusRequest__Output } from '../../lastmile/v1/GetStatusRequest.ts';
import type { GetStatusResponse as _lastmile_v1_GetStatusResponse, GetStatusResponse__Output as _lastmile_v1_GetStatusResponse__Output } from '../../lastmile/v1/GetStatusResponse.ts';
import type { GetTenantPolicyRequest as _lastmile_v1_GetTenantPolicyRequest, GetTenantPolicyRequest__Output as _lastmile_v1_GetTenantPolicyRequest__Output } from '../../lastmile/v1/GetTenantPolicyRequest.ts';
import type { GetTenantPolicyResponse as _lastmile_v1_GetTenantPolicyResponse, GetTenantPolicyResponse__Output as _lastmile_v1_GetTenantPolicyResponse__Output } from '../../lastmile/v1/GetTenantPolicyResponse.ts';
import type { GetUpgradeRequest as _lastmile_v1_GetUpgradeRequest, GetUpgradeRequest__Output as _lastmile_v1_GetUpgradeRequest__Output } from '../../lastmile/v1/GetUpgradeRequest.ts';
import type { GetUpgradeResponse as _lastmile_v1_GetUpgradeResponse, GetUpgradeResponse__Output as _lastmile_v1_GetUpgradeResponse__Output } from '../../lastmile/v1/GetUpgradeResponse.ts';
import type { GoOnWithoutRequest as _lastmile_v1_GoOnWithoutRequest, GoOnWithoutRequest__Output as _lastmile_v1_GoOnWithoutRequest__Output } from '../../lastmile/v1/GoOnWithoutRequest.ts';
import type { GoOnWithoutResponse as _lastmile_v1_GoOnWithoutResponse, GoOnWithoutResponse__Output as _lastmile_v1_GoOnWithoutResponse__Output } from '../../lastmile/v1/GoOnWithoutResponse.ts';
import type { HoldLoginsRequest as _lastmile_v1_HoldLoginsRequest, HoldLoginsRequest__Output as _lastmile_v1_HoldLoginsRequest__Output } from '../../lastmile/v1/HoldLoginsRequest.ts';
import type { HoldLoginsResponse as _lastmile_v1_HoldLoginsResponse, HoldLoginsResponse__Output as _lastmile_v1_HoldLoginsResponse__Output } from '../../lastmile/v1/HoldLoginsResponse.ts';
import type { ImportKeyRequest as _lastmile_v1_ImportKeyRequest, ImportKeyRequest__Output as _lastmile_v1_ImportKeyRequest__Output } from '../../lastmile/v1/ImportKeyRequest.ts';
import type { ImportKeyResponse as _lastmile_v1_ImportKeyResponse, ImportKeyResponse__Output as _lastmile_v1_ImportKeyResponse__Output } from '../../lastmile/v1/ImportKeyResponse.ts';
import type { ListBudgetsRequest as _lastmile_v1_ListBudgetsRequest, ListBudgetsRequest__Output as _lastmile_v1_ListBudgetsRequest__Output } from '../../lastmile/v1/ListBudgetsRequest.ts';
import type { ListBudgetsResponse as _lastmile_v1_ListBudgetsResponse, ListBudgetsResponse__Output as _lastmile_v1_ListBudgetsResponse__Output } from '../../lastmile/v1/ListBudgetsResponse.ts';
import type { ListCertificatesRequest as _lastmile_v1_ListCertificatesRequest, ListCertificatesRequest__Output as _lastmile_v1_ListCertificatesRequest__Output } from '../../lastmile/v1/ListCertificatesRequest.ts';
import type { ListCertificatesResponse as _lastmile_v1_ListCertificatesResponse, ListCertificatesResponse__Output as _lastmile_v1_ListCertificatesResponse__Output } from '../../lastmile/v1/ListCertificatesResponse.ts';
import type { ListFormerMembersRequest as _lastmile_v1_ListFormerMembersRequest, ListFormerMembersRequest__Output as _lastmile_v1_ListFormerMembersRequest__Output } from '../../lastmile/v1/ListFormerMembersRequest.ts';
import type { ListFormerMembersResponse as _lastmile_v1_ListFormerMembersResponse, ListFormerMembersResponse__Output as _lastmile_v1_ListFormerMembersResponse__Output } from '../../lastmile/v1/ListFormerMembersResponse.ts';
import type { ListFreezesRequest as _lastmile_v1_ListFreezesRequest, ListFreezesRequest__Output as _lastmile_v1_ListFreezesRequest__Output } from '../../lastmile/v1/ListFreezesRequest.ts';
import type { ListFreezesResponse as _lastmile_v1_ListFreezesResponse, ListFreezesResponse__Output as _lastmile_v1_ListFreezesResponse__Output } from '../../lastmile/v1/ListFreezesResponse.ts';
import type { ListKeyConsumersRequest as _lastmile_v1_ListKeyConsumersRequest, ListKeyConsumersRequest__Output as _lastmile_v1_ListKeyConsumersRequest__Output } from '../../lastmile/v1/ListKeyConsumersRequest.ts';
import type { ListKeyConsumersResponse as _lastmile_v1_ListKeyConsumersResponse, ListKeyConsumersResponse__Output as _lastmile_v1_ListKeyConsumersResponse__Output } from '../../lastmile/v1/ListKeyConsumersResponse.ts';
import type { ListKeyVersionsRequest as _lastmile_v1_ListKeyVersionsRequest, ListKeyVersionsRequest__Output as _lastmile_v1_ListKeyVersionsRequest__Output } from '../../lastmile/v1/ListKeyVersionsRequest.ts';
import type { ListKeyVersionsResponse as _lastmile_v1_ListKeyVersionsResponse, ListKeyVersionsResponse__Output as _lastmile_v1_ListKeyVersionsResponse__Output } from '../../lastmile/v1/ListKeyVersionsResponse.ts';
import type { ListOwnersRequest as _lastmile_v1_ListOwnersRequest, ListOwnersRequest__Output as _lastmile_v1_ListOwnersRequest__Output } from '../../lastmile/v1/ListOwnersRequest.ts';
import type { ListOwnersResponse as _lastmile_v1_ListOwnersResponse, ListOwnersResponse__Output as _lastmile_v1_ListOwnersResponse__Output } from '../../lastmile/v1/ListOwnersResponse.ts';
import type { ListPoliciesRequest as _lastmile_v1_ListPoliciesRequest, ListPoliciesRequest__Output as _lastmile_v1_ListPoliciesRequest__Output } from '../../lastmile/v1/ListPoliciesRequest.ts';
import type { ListPoliciesResponse as _lastmile_v1_ListPoliciesResponse, ListPoliciesResponse__Output as _lastmile_v1_ListPoliciesResponse__Output } from '../../lastmile/v1/ListPoliciesResponse.ts';
import type { ListRotationPlansRequest as _lastmile_v1_ListRotationPlansRequest, ListRotationPlansRequest__Output as _lastmile_v1_ListRotationPlansRequest__Output } from '../../lastmile/v1/ListRotationPlansRequest.ts';
import type { ListRotationPlansResponse as _lastmile_v1_ListRotationPlansResponse, ListRotationPlansResponse__Output as _lastmile_v1_ListRotationPlansResponse__Output } from '../../lastmile/v1/ListRotationPlansResponse.ts';
import type { ListRotationsRequest as _lastmile_v1_ListRotationsRequest, ListRotationsRequest__Output as _lastmile_v1_ListRotationsRequest__Output } from '../../lastmile/v1/ListRotationsRequest.ts';
import type { ListRotationsResponse as _lastmile_v1_ListRotationsResponse, ListRotationsResponse__Output as _lastmile_v1_ListRotationsResponse__Output } from '../../lastmile/v1/ListRotationsResponse.ts';
import type { ListTokenChangesRequest as _lastmile_v1_ListTokenChangesRequest, ListTokenChangesRequest__Output as _lastmile_v1_ListTokenChangesRequest__Output } from '../../lastmile/v1/ListTokenChangesRequest.ts';
import type { ListTokenChangesResponse as _lastmile_v1_ListTokenChangesResponse, ListTokenChangesResponse__Output as _lastmile_v1_ListTokenChangesResponse__Output } from '../../lastmile/v1/ListTokenChangesResponse.ts';
import type { ListTokenObjectsRequest as _lastmile_v1_ListTokenObjectsRequest, ListTokenObjectsRequest__Output as _lastmile_v1_ListTokenObjectsRequest__Output } from '../../lastmile/v1/ListTokenObjectsRequest.ts';
import type { ListTokenObjectsResponse as _lastmile_v1_ListTokenObjectsResponse, ListTokenObjectsResponse__Output as _lastmile_v1_ListTokenObjectsResponse__Output } from '../../lastmile/v1/ListTokenObjectsResponse.ts';
import type { ListTokensRequest as _lastmile_v1_ListTokensRequest, ListTokensRequest__Output as _lastmile_v1_ListTokensRequest__Output } from '../../lastmile/v1/ListTokensRequest.ts';
import type { ListTokensResponse as _lastmile_v1_ListTokensResponse, ListTokensResponse__Output as _lastmile_v1_ListTokensResponse__Output } from '../../lastmile/v1/ListTokensResponse.ts';
import type { ListUnknownVersionsRequest as _lastmile_v1_ListUnknownVersionsRequest, ListUnknownVersionsRequest__Output as _lastmile_v1_ListUnknownVersionsRequest__Output } from '../../lastmile/v1/ListUnknownVersionsRequest.ts';
import type { ListUnknownVersionsResponse as _lastmile_v1_ListUnknownVersionsResponse, ListUnknownVersionsResponse__Output as _lastmile_v1_ListUnknownVersionsResponse__Output } from '../../lastmile/v1/ListUnknownVersionsResponse.ts';
import type { LowerMinDecryptVersionRequest as _lastmile_v1_LowerMinDecryptVersionRequest, LowerMinDecryptVersionRequest__Output as _lastmile_v1_LowerMinDecryptVersionRequest__Output } from '../../lastmile/v1/LowerMinDecryptVersionRequest.ts';
import type { LowerMinDecryptVersionResponse as _lastmile_v1_LowerMinDecryptVersionResponse, LowerMinDecryptVersionResponse__Output as _lastmile_v1_LowerMinDecryptVersionResponse__Output } from '../../lastmile/v1/LowerMinDecryptVersionResponse.ts';
import type { PauseRotationPlanRequest as _lastmile_v1_PauseRotationPlanRequest, PauseRotationPlanRequest__Output as _lastmile_v1_PauseRotationPlanRequest__Output } from '../../lastmile/v1/PauseRotationPlanRequest.ts';
import type { PauseRotationPlanResponse as _lastmile_v1_PauseRotationPlanResponse, PauseRotationPlanResponse__Output as _lastmile_v1_PauseRotationPlanResponse__Output } from '../../lastmile/v1/PauseRotationPlanResponse.ts';
import type { PauseRotationRequest as _lastmile_v1_PauseRotationRequest, PauseRotationRequest__Output as _lastmile_v1_PauseRotationRequest__Output } from '../../lastmile/v1/PauseRotationRequest.ts';
import type { PauseRotationResponse as _lastmile_v1_PauseRotationResponse, PauseRotationResponse__Output as _lastmile_v1_PauseRotationResponse__Output } from '../../lastmile/v1/PauseRotationResponse.ts';
import type { PlanRotationsRequest as _lastmile_v1_PlanRotationsRequest, PlanRotationsRequest__Output as _lastmile_v1_PlanRotationsRequest__Output } from '../../lastmile/v1/PlanRotationsRequest.ts';
import type { PlanRotationsResponse as _lastmile_v1_PlanRotationsResponse, PlanRotationsResponse__Output as _lastmile_v1_PlanRotationsResponse__Output } from '../../lastmile/v1/PlanRotationsResponse.ts';
import type { PrepareKeyVersionRequest as _lastmile_v1_PrepareKeyVersionRequest, PrepareKeyVersionRequest__Output as _lastmile_v1_PrepareKeyVersionRequest__Output } from '../../lastmile/v1/PrepareKeyVersionRequest.ts';
import type { PrepareKeyVersionResponse as _lastmile_v1_PrepareKeyVersionResponse, PrepareKeyVersionResponse__Output as _lastmile_v1_PrepareKeyVersionResponse__Output } from '../../lastmile/v1/PrepareKeyVersionResponse.ts';
import type { ProposePolicyRequest as _lastmile_v1_ProposePolicyRequest, ProposePolicyRequest__Output as _lastmile_v1_ProposePolicyRequest__Output } from '../../lastmile/v1/ProposePolicyRequest.ts';
import type { ProposePolicyResponse as _lastmile_v1_ProposePolicyResponse, ProposePolicyResponse__Output as _lastmile_v1_ProposePolicyResponse__Output } from '../../lastmile/v1/ProposePolicyResponse.ts';
import type { RaiseMinDecryptVersionRequest as _lastmile_v1_RaiseMinDecryptVersionRequest, RaiseMinDecryptVersionRequest__Output as _lastmile_v1_RaiseMinDecryptVersionRequest__Output } from '../../lastmile/v1/RaiseMinDecryptVersionRequest.ts';
import type { RaiseMinDecryptVersionResponse as _lastmile_v1_RaiseMinDecryptVersionResponse, RaiseMinDecryptVersionResponse__Output as _lastmile_v1_RaiseMinDecryptVersionResponse__Output } from '../../lastmile/v1/RaiseMinDecryptVersionResponse.ts';
import type { ReadmitTokenRequest as _lastmile_v1_ReadmitTokenRequest, ReadmitTokenRequest__Output as _lastmile_v1_ReadmitTokenRequest__Output } from '../../lastmile/v1/ReadmitTokenRequest.ts';
import type { ReadmitTokenResponse as _lastmile_v1_ReadmitTokenResponse, ReadmitTokenResponse__Output as _lastmile_v1_ReadmitTokenResponse__Output } from '../../lastmile/v1/ReadmitTokenResponse.ts';
import type { RebuildAuditIndexRequest as _lastmile_v1_RebuildAuditIndexRequest, RebuildAuditIndexRequest__Output as _lastmile_v1_RebuildAuditIndexRequest__Output } from '../../lastmile/v1/RebuildAuditIndexRequest.ts';
import type { RebuildAuditIndexResponse as _lastmile_v1_RebuildAuditIndexResponse, RebuildAuditIndexResponse__Output as _lastmile_v1_RebuildAuditIndexResponse__Output } from '../../lastmile/v1/RebuildAuditIndexResponse.ts';
import type { RecordFinalLogRequest as _lastmile_v1_RecordFinalLogRequest, RecordFinalLogRequest__Output as _lastmile_v1_RecordFinalLogRequest__Output } from '../../lastmile/v1/RecordFinalLogRequest.ts';
import type { RecordFinalLogResponse as _lastmile_v1_RecordFinalLogResponse, RecordFinalLogResponse__Output as _lastmile_v1_RecordFinalLogResponse__Output } from '../../lastmile/v1/RecordFinalLogResponse.ts';
import type { ReleaseLoginsRequest as _lastmile_v1_ReleaseLoginsRequest, ReleaseLoginsRequest__Output as _lastmile_v1_ReleaseLoginsRequest__Output } from '../../lastmile/v1/ReleaseLoginsRequest.ts';
import type { ReleaseLoginsResponse as _lastmile_v1_ReleaseLoginsResponse, ReleaseLoginsResponse__Output as _lastmile_v1_ReleaseLoginsResponse__Output } from '../../lastmile/v1/ReleaseLoginsResponse.ts';
import type { ReloadConfigurationRequest as _lastmile_v1_ReloadConfigurationRequest, ReloadConfigurationRequest__Output as _lastmile_v1_ReloadConfigurationRequest__Output } from '../../lastmile/v1/ReloadConfigurationRequest.ts';
import type { ReloadConfigurationResponse as _lastmile_v1_ReloadConfigurationResponse, ReloadConfigurationResponse__Output as _lastmile_v1_ReloadConfigurationResponse__Output } from '../../lastmile/v1/ReloadConfigurationResponse.ts';
import type { ReloadPolicyRequest as _lastmile_v1_ReloadPolicyRequest, ReloadPolicyRequest__Output as _lastmile_v1_ReloadPolicyRequest__Output } from '../../lastmile/v1/ReloadPolicyRequest.ts';
import type { ReloadPolicyResponse as _lastmile_v1_ReloadPolicyResponse, ReloadPolicyResponse__Output as _lastmile_v1_ReloadPolicyResponse__Output } from '../../lastmile/v1/ReloadPolicyResponse.ts';
import type { RemoveClusterMemberRequest as _lastmile_v1_RemoveClusterMemberRequest, RemoveClusterMemberRequest__Output as _lastmile_v1_RemoveClusterMemberRequest__Output } from '../../lastmile/v1/RemoveClusterMemberRequest.ts';
import type { RemoveClusterMemberResponse as _lastmile_v1_RemoveClusterMemberResponse, RemoveClusterMemberResponse__Output as _lastmile_v1_RemoveClusterMemberResponse__Output } from '../../lastmile/v1/RemoveClusterMemberResponse.ts';
import type { ReplenishKeyRequest as _lastmile_v1_ReplenishKeyRequest, ReplenishKeyRequest__Output as _lastmile_v1_ReplenishKeyRequest__Output } from '../../lastmile/v1/ReplenishKeyRequest.ts';
import type { ReplenishKeyResponse as _lastmile_v1_ReplenishKeyResponse, ReplenishKeyResponse__Output as _lastmile_v1_ReplenishKeyResponse__Output } from '../../lastmile/v1/ReplenishKeyResponse.ts';
import type { ResumeKeyVersionRequest as _lastmile_v1_ResumeKeyVersionRequest, ResumeKeyVersionRequest__Output as _lastmile_v1_ResumeKeyVersionRequest__Output } from '../../lastmile/v1/ResumeKeyVersionRequest.ts';
import type { ResumeKeyVersionResponse as _lastmile_v1_ResumeKeyVersionResponse, ResumeKeyVersionResponse__Output as _lastmile_v1_ResumeKeyVersionResponse__Output } from '../../lastmile/v1/ResumeKeyVersionResponse.ts';
import type { ResumeRotationPlanRequest as _lastmile_v1_ResumeRotationPlanRequest, ResumeRotationPlanRequest__Output as _lastmile_v1_ResumeRotationPlanRequest__Output } from '../../lastmile/v1/ResumeRotationPlanRequest.ts';
import type { ResumeRotationPlanResponse as _lastmile_v1_ResumeRotationPlanResponse, ResumeRotationPlanResponse__Output as _lastmile_v1_ResumeRotationPlanResponse__Output } from '../../lastmile/v1/ResumeRotationPlanResponse.ts';
import type { ResumeRotationRequest as _lastmile_v1_ResumeRotationRequest, ResumeRotationRequest__Output as _lastmile_v1_ResumeRotationRequest__Output } from '../../lastmile/v1/ResumeRotationRequest.ts';
import type { ResumeRotationResponse as _lastmile_v1_ResumeRotationResponse, ResumeRotationResponse__Output as _lastmile_v1_ResumeRotationResponse__Output } from '../../lastmile/v1/ResumeRotationResponse.ts';
import type { RetireKeyVersionsRequest as _lastmile_v1_RetireKeyVersionsRequest, RetireKeyVersionsRequest__Output as _lastmile_v1_RetireKeyVersionsRequest__Output } from '../../lastmile/v1/RetireKeyVersionsRequest.ts';
import type { RetireKeyVersionsResponse as _lastmile_v1_RetireKeyVersionsResponse, RetireKeyVersionsResponse__Output as _lastmile_v1_RetireKeyVersionsResponse__Output } from '../../lastmile/v1/RetireKeyVersionsResponse.ts';
import type { RevokeCertificatesRequest as _lastmile_v1_RevokeCertificatesRequest, RevokeCertificatesRequest__Output as _lastmile_v1_RevokeCertificatesRequest__Output } from '../../lastmile/v1/RevokeCertificatesRequest.ts';
import type { RevokeCertificatesResponse as _lastmile_v1_RevokeCertificatesResponse, RevokeCertificatesResponse__Output as _lastmile_v1_RevokeCertificatesResponse__Output } from '../../lastmile/v1/RevokeCertificatesResponse.ts';
import type { RewriteJournalRequest as _lastmile_v1_RewriteJournalRequest, RewriteJournalRequest__Output as _lastmile_v1_RewriteJournalRequest__Output } from '../../lastmile/v1/RewriteJournalRequest.ts';
import type { RewriteJournalResponse as _lastmile_v1_RewriteJournalResponse, RewriteJournalResponse__Output as _lastmile_v1_RewriteJournalResponse__Output } from '../../lastmile/v1/RewriteJournalResponse.ts';
import type { RollBackBrokerRequest as _lastmile_v1_RollBackBrokerRequest, RollBackBrokerRequest__Output as _lastmile_v1_RollBackBrokerRequest__Output } from '../../lastmile/v1/RollBackBrokerRequest.ts';
import type { RollBackBrokerResponse as _lastmile_v1_RollBackBrokerResponse, RollBackBrokerResponse__Output as _lastmile_v1_RollBackBrokerResponse__Output } from '../../lastmile/v1/RollBackBrokerResponse.ts';
import type { RollBackRotationRequest as _lastmile_v1_RollBackRotationRequest, RollBackRotationRequest__Output as _lastmile_v1_RollBackRotationRequest__Output } from '../../lastmile/v1/RollBackRotationRequest.ts';
import type { RollBackRotationResponse as _lastmile_v1_RollBackRotationResponse, RollBackRotationResponse__Output as _lastmile_v1_RollBackRotationResponse__Output } from '../../lastmile/v1/RollBackRotationResponse.ts';
import type { RotateKeyRequest as _lastmile_v1_RotateKeyRequest, RotateKeyRequest__Output as _lastmile_v1_RotateKeyRequest__Output } from '../../lastmile/v1/RotateKeyRequest.ts';
import type { RotateKeyResponse as _lastmile_v1_RotateKeyResponse, RotateKeyResponse__Output as _lastmile_v1_RotateKeyResponse__Output } from '../../lastmile/v1/RotateKeyResponse.ts';
import type { RotateLogKeyRequest as _lastmile_v1_RotateLogKeyRequest, RotateLogKeyRequest__Output as _lastmile_v1_RotateLogKeyRequest__Output } from '../../lastmile/v1/RotateLogKeyRequest.ts';
import type { RotateLogKeyResponse as _lastmile_v1_RotateLogKeyResponse, RotateLogKeyResponse__Output as _lastmile_v1_RotateLogKeyResponse__Output } from '../../lastmile/v1/RotateLogKeyResponse.ts';
import type { SetTenantPolicyRequest as _lastmile_v1_SetTenantPolicyRequest, SetTenantPolicyRequest__Output as _lastmile_v1_SetTenantPolicyRequest__Output } from '../../lastmile/v1/SetTenantPolicyRequest.ts';
import type { SetTenantPolicyResponse as _lastmile_v1_SetTenantPolicyResponse, SetTenantPolicyResponse__Output as _lastmile_v1_SetTenantPolicyResponse__Output } from '../../lastmile/v1/SetTenantPolicyResponse.ts';
import type { SnapshotStateRequest as _lastmile_v1_SnapshotStateRequest, SnapshotStateRequest__Output as _lastmile_v1_SnapshotStateRequest__Output } from '../../lastmile/v1/SnapshotStateRequest.ts';
import type { SnapshotStateResponse as _lastmile_v1_SnapshotStateResponse, SnapshotStateResponse__Output as _lastmile_v1_SnapshotStateResponse__Output } from '../../lastmile/v1/SnapshotStateResponse.ts';
import type { StartRotationPlanRequest as _lastmile_v1_StartRotationPlanRequest, StartRotationPlanRequest__Output as _lastmile_v1_StartRotationPlanRequest__Output } from '../../lastmile/v1/StartRotationPlanRequest.ts';
import type { StartRotationPlanResponse as _lastmile_v1_StartRotationPlanResponse, StartRotationPlanResponse__Output as _lastmile_v1_StartRotationPlanResponse__Output } from '../../lastmile/v1/StartRotationPlanResponse.ts';
import type { SuspendKeyVersionRequest as _lastmile_v1_SuspendKeyVersionRequest, SuspendKeyVersionRequest__Output as _lastmile_v1_SuspendKeyVersionRequest__Output } from '../../lastmile/v1/SuspendKeyVersionRequest.ts';
import type { SuspendKeyVersionResponse as _lastmile_v1_SuspendKeyVersionResponse, SuspendKeyVersionResponse__Output as _lastmile_v1_SuspendKeyVersionResponse__Output } from '../../lastmile/v1/SuspendKeyVersionResponse.ts';
import type { SwapModuleRequest as _lastmile_v1_SwapModuleRequest, SwapModuleRequest__Output as _lastmile_v1_SwapModuleRequest__Output } from '../../lastmile/v1/SwapModuleRequest.ts';
import type { SwapModuleResponse as _lastmile_v1_SwapModuleResponse, SwapModuleResponse__Output as _lastmile_v1_SwapModuleResponse__Output } from '../../lastmile/v1/SwapModuleResponse.ts';
import type { TakeOffReplicasRequest as _lastmile_v1_TakeOffReplicasRequest, TakeOffReplicasRequest__Output as _lastmile_v1_TakeOffReplicasRequest__Output } from '../../lastmile/v1/TakeOffReplicasRequest.ts';
import type { TakeOffReplicasResponse as _lastmile_v1_TakeOffReplicasResponse, TakeOffReplicasResponse__Output as _lastmile_v1_TakeOffReplicasResponse__Output } from '../../lastmile/v1/TakeOffReplicasResponse.ts';
import type { UnblockTokenRequest as _lastmile_v1_UnblockTokenRequest, UnblockTokenRequest__Output as _lastmile_v1_UnblockTokenRequest__Output } from '../../lastmile/v1/UnblockTokenRequest.ts';
import type { UnblockTokenResponse as _lastmile_v1_UnblockTokenResponse, UnblockTokenResponse__Output as _lastmile_v1_UnblockTokenResponse__Output } from '../../lastmile/v1/UnblockTokenResponse.ts';
import type { UndrainTokenRequest as _lastmile_v1_UndrainTokenRequest, UndrainTokenRequest__Output as _lastmile_v1_UndrainTokenRequest__Output } from '../../lastmile/v1/UndrainTokenRequest.ts';
import type { UndrainTokenResponse as _lastmile_v1_UndrainTokenResponse, UndrainTokenResponse__Output as _lastmile_v1_UndrainTokenResponse__Output } from '../../lastmile/v1/UndrainTokenResponse.ts';
import type { UnfreezeRequest as _lastmile_v1_UnfreezeRequest, UnfreezeRequest__Output as _lastmile_v1_UnfreezeRequest__Output } from '../../lastmile/v1/UnfreezeRequest.ts';
import type { UnfreezeResponse as _lastmile_v1_UnfreezeResponse, UnfreezeResponse__Output as _lastmile_v1_UnfreezeResponse__Output } from '../../lastmile/v1/UnfreezeResponse.ts';
import type { UpgradeBrokerRequest as _lastmile_v1_UpgradeBrokerRequest, UpgradeBrokerRequest__Output as _lastmile_v1_UpgradeBrokerRequest__Output } from '../../lastmile/v1/UpgradeBrokerRequest.ts';
import type { UpgradeBrokerResponse as _lastmile_v1_UpgradeBrokerResponse, UpgradeBrokerResponse__Output as _lastmile_v1_UpgradeBrokerResponse__Output } from '../../lastmile/v1/UpgradeBrokerResponse.ts';

export interface AdminClient extends grpc.Client {
  AbortPolicyStage(argument: _lastmile_v1_AbortPolicyStageRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AbortPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  AbortPolicyStage(argument: _lastmile_v1_AbortPolicyStageRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AbortPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  AbortPolicyStage(argument: _lastmile_v1_AbortPolicyStageRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AbortPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  AbortPolicyStage(argument: _lastmile_v1_AbortPolicyStageRequest, callback: grpc.requestCallback<_lastmile_v1_AbortPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  abortPolicyStage(argument: _lastmile_v1_AbortPolicyStageRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AbortPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  abortPolicyStage(argument: _lastmile_v1_AbortPolicyStageRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AbortPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  abortPolicyStage(argument: _lastmile_v1_AbortPolicyStageRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AbortPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  abortPolicyStage(argument: _lastmile_v1_AbortPolicyStageRequest, callback: grpc.requestCallback<_lastmile_v1_AbortPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  
  AcceptClock(argument: _lastmile_v1_AcceptClockRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptClockResponse__Output>): grpc.ClientUnaryCall;
  AcceptClock(argument: _lastmile_v1_AcceptClockRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AcceptClockResponse__Output>): grpc.ClientUnaryCall;
  AcceptClock(argument: _lastmile_v1_AcceptClockRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptClockResponse__Output>): grpc.ClientUnaryCall;
  AcceptClock(argument: _lastmile_v1_AcceptClockRequest, callback: grpc.requestCallback<_lastmile_v1_AcceptClockResponse__Output>): grpc.ClientUnaryCall;
  acceptClock(argument: _lastmile_v1_AcceptClockRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptClockResponse__Output>): grpc.ClientUnaryCall;
  acceptClock(argument: _lastmile_v1_AcceptClockRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AcceptClockResponse__Output>): grpc.ClientUnaryCall;
  acceptClock(argument: _lastmile_v1_AcceptClockRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptClockResponse__Output>): grpc.ClientUnaryCall;
  acceptClock(argument: _lastmile_v1_AcceptClockRequest, callback: grpc.requestCallback<_lastmile_v1_AcceptClockResponse__Output>): grpc.ClientUnaryCall;
  
  AcceptGap(argument: _lastmile_v1_AcceptGapRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptGapResponse__Output>): grpc.ClientUnaryCall;
  AcceptGap(argument: _lastmile_v1_AcceptGapRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AcceptGapResponse__Output>): grpc.ClientUnaryCall;
  AcceptGap(argument: _lastmile_v1_AcceptGapRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptGapResponse__Output>): grpc.ClientUnaryCall;
  AcceptGap(argument: _lastmile_v1_AcceptGapRequest, callback: grpc.requestCallback<_lastmile_v1_AcceptGapResponse__Output>): grpc.ClientUnaryCall;
  acceptGap(argument: _lastmile_v1_AcceptGapRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptGapResponse__Output>): grpc.ClientUnaryCall;
  acceptGap(argument: _lastmile_v1_AcceptGapRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AcceptGapResponse__Output>): grpc.ClientUnaryCall;
  acceptGap(argument: _lastmile_v1_AcceptGapRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptGapResponse__Output>): grpc.ClientUnaryCall;
  acceptGap(argument: _lastmile_v1_AcceptGapRequest, callback: grpc.requestCallback<_lastmile_v1_AcceptGapResponse__Output>): grpc.ClientUnaryCall;
  
  AcceptToken(argument: _lastmile_v1_AcceptTokenRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptTokenResponse__Output>): grpc.ClientUnaryCall;
  AcceptToken(argument: _lastmile_v1_AcceptTokenRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AcceptTokenResponse__Output>): grpc.ClientUnaryCall;
  AcceptToken(argument: _lastmile_v1_AcceptTokenRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptTokenResponse__Output>): grpc.ClientUnaryCall;
  AcceptToken(argument: _lastmile_v1_AcceptTokenRequest, callback: grpc.requestCallback<_lastmile_v1_AcceptTokenResponse__Output>): grpc.ClientUnaryCall;
  acceptToken(argument: _lastmile_v1_AcceptTokenRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptTokenResponse__Output>): grpc.ClientUnaryCall;
  acceptToken(argument: _lastmile_v1_AcceptTokenRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AcceptTokenResponse__Output>): grpc.ClientUnaryCall;
  acceptToken(argument: _lastmile_v1_AcceptTokenRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcceptTokenResponse__Output>): grpc.ClientUnaryCall;
  acceptToken(argument: _lastmile_v1_AcceptTokenRequest, callback: grpc.requestCallback<_lastmile_v1_AcceptTokenResponse__Output>): grpc.ClientUnaryCall;
  
  AcknowledgeAnomalies(argument: _lastmile_v1_AcknowledgeAnomaliesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeAnomaliesResponse__Output>): grpc.ClientUnaryCall;
  AcknowledgeAnomalies(argument: _lastmile_v1_AcknowledgeAnomaliesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeAnomaliesResponse__Output>): grpc.ClientUnaryCall;
  AcknowledgeAnomalies(argument: _lastmile_v1_AcknowledgeAnomaliesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeAnomaliesResponse__Output>): grpc.ClientUnaryCall;
  AcknowledgeAnomalies(argument: _lastmile_v1_AcknowledgeAnomaliesRequest, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeAnomaliesResponse__Output>): grpc.ClientUnaryCall;
  acknowledgeAnomalies(argument: _lastmile_v1_AcknowledgeAnomaliesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeAnomaliesResponse__Output>): grpc.ClientUnaryCall;
  acknowledgeAnomalies(argument: _lastmile_v1_AcknowledgeAnomaliesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeAnomaliesResponse__Output>): grpc.ClientUnaryCall;
  acknowledgeAnomalies(argument: _lastmile_v1_AcknowledgeAnomaliesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeAnomaliesResponse__Output>): grpc.ClientUnaryCall;
  acknowledgeAnomalies(argument: _lastmile_v1_AcknowledgeAnomaliesRequest, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeAnomaliesResponse__Output>): grpc.ClientUnaryCall;
  
  AcknowledgeFindings(argument: _lastmile_v1_AcknowledgeFindingsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeFindingsResponse__Output>): grpc.ClientUnaryCall;
  AcknowledgeFindings(argument: _lastmile_v1_AcknowledgeFindingsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeFindingsResponse__Output>): grpc.ClientUnaryCall;
  AcknowledgeFindings(argument: _lastmile_v1_AcknowledgeFindingsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeFindingsResponse__Output>): grpc.ClientUnaryCall;
  AcknowledgeFindings(argument: _lastmile_v1_AcknowledgeFindingsRequest, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeFindingsResponse__Output>): grpc.ClientUnaryCall;
  acknowledgeFindings(argument: _lastmile_v1_AcknowledgeFindingsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeFindingsResponse__Output>): grpc.ClientUnaryCall;
  acknowledgeFindings(argument: _lastmile_v1_AcknowledgeFindingsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeFindingsResponse__Output>): grpc.ClientUnaryCall;
  acknowledgeFindings(argument: _lastmile_v1_AcknowledgeFindingsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeFindingsResponse__Output>): grpc.ClientUnaryCall;
  acknowledgeFindings(argument: _lastmile_v1_AcknowledgeFindingsRequest, callback: grpc.requestCallback<_lastmile_v1_AcknowledgeFindingsResponse__Output>): grpc.ClientUnaryCall;
  
  ActivateKeyVersion(argument: _lastmile_v1_ActivateKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ActivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  ActivateKeyVersion(argument: _lastmile_v1_ActivateKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ActivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  ActivateKeyVersion(argument: _lastmile_v1_ActivateKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ActivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  ActivateKeyVersion(argument: _lastmile_v1_ActivateKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_ActivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  activateKeyVersion(argument: _lastmile_v1_ActivateKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ActivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  activateKeyVersion(argument: _lastmile_v1_ActivateKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ActivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  activateKeyVersion(argument: _lastmile_v1_ActivateKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ActivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  activateKeyVersion(argument: _lastmile_v1_ActivateKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_ActivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  
  ActivatePolicy(argument: _lastmile_v1_ActivatePolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ActivatePolicyResponse__Output>): grpc.ClientUnaryCall;
  ActivatePolicy(argument: _lastmile_v1_ActivatePolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ActivatePolicyResponse__Output>): grpc.ClientUnaryCall;
  ActivatePolicy(argument: _lastmile_v1_ActivatePolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ActivatePolicyResponse__Output>): grpc.ClientUnaryCall;
  ActivatePolicy(argument: _lastmile_v1_ActivatePolicyRequest, callback: grpc.requestCallback<_lastmile_v1_ActivatePolicyResponse__Output>): grpc.ClientUnaryCall;
  activatePolicy(argument: _lastmile_v1_ActivatePolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ActivatePolicyResponse__Output>): grpc.ClientUnaryCall;
  activatePolicy(argument: _lastmile_v1_ActivatePolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ActivatePolicyResponse__Output>): grpc.ClientUnaryCall;
  activatePolicy(argument: _lastmile_v1_ActivatePolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ActivatePolicyResponse__Output>): grpc.ClientUnaryCall;
  activatePolicy(argument: _lastmile_v1_ActivatePolicyRequest, callback: grpc.requestCallback<_lastmile_v1_ActivatePolicyResponse__Output>): grpc.ClientUnaryCall;
  
  AddClusterMember(argument: _lastmile_v1_AddClusterMemberRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AddClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  AddClusterMember(argument: _lastmile_v1_AddClusterMemberRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AddClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  AddClusterMember(argument: _lastmile_v1_AddClusterMemberRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AddClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  AddClusterMember(argument: _lastmile_v1_AddClusterMemberRequest, callback: grpc.requestCallback<_lastmile_v1_AddClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  addClusterMember(argument: _lastmile_v1_AddClusterMemberRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AddClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  addClusterMember(argument: _lastmile_v1_AddClusterMemberRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AddClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  addClusterMember(argument: _lastmile_v1_AddClusterMemberRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AddClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  addClusterMember(argument: _lastmile_v1_AddClusterMemberRequest, callback: grpc.requestCallback<_lastmile_v1_AddClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  
  AdoptUnknownVersions(argument: _lastmile_v1_AdoptUnknownVersionsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AdoptUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  AdoptUnknownVersions(argument: _lastmile_v1_AdoptUnknownVersionsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AdoptUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  AdoptUnknownVersions(argument: _lastmile_v1_AdoptUnknownVersionsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AdoptUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  AdoptUnknownVersions(argument: _lastmile_v1_AdoptUnknownVersionsRequest, callback: grpc.requestCallback<_lastmile_v1_AdoptUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  adoptUnknownVersions(argument: _lastmile_v1_AdoptUnknownVersionsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AdoptUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  adoptUnknownVersions(argument: _lastmile_v1_AdoptUnknownVersionsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AdoptUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  adoptUnknownVersions(argument: _lastmile_v1_AdoptUnknownVersionsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AdoptUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  adoptUnknownVersions(argument: _lastmile_v1_AdoptUnknownVersionsRequest, callback: grpc.requestCallback<_lastmile_v1_AdoptUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  
  BindKeyVersion(argument: _lastmile_v1_BindKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_BindKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  BindKeyVersion(argument: _lastmile_v1_BindKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_BindKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  BindKeyVersion(argument: _lastmile_v1_BindKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_BindKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  BindKeyVersion(argument: _lastmile_v1_BindKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_BindKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  bindKeyVersion(argument: _lastmile_v1_BindKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_BindKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  bindKeyVersion(argument: _lastmile_v1_BindKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_BindKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  bindKeyVersion(argument: _lastmile_v1_BindKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_BindKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  bindKeyVersion(argument: _lastmile_v1_BindKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_BindKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  
  CancelRotationPlan(argument: _lastmile_v1_CancelRotationPlanRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CancelRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  CancelRotationPlan(argument: _lastmile_v1_CancelRotationPlanRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_CancelRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  CancelRotationPlan(argument: _lastmile_v1_CancelRotationPlanRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CancelRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  CancelRotationPlan(argument: _lastmile_v1_CancelRotationPlanRequest, callback: grpc.requestCallback<_lastmile_v1_CancelRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  cancelRotationPlan(argument: _lastmile_v1_CancelRotationPlanRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CancelRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  cancelRotationPlan(argument: _lastmile_v1_CancelRotationPlanRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_CancelRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  cancelRotationPlan(argument: _lastmile_v1_CancelRotationPlanRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CancelRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  cancelRotationPlan(argument: _lastmile_v1_CancelRotationPlanRequest, callback: grpc.requestCallback<_lastmile_v1_CancelRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  
  ChangePin(argument: _lastmile_v1_ChangePinRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ChangePinResponse__Output>): grpc.ClientUnaryCall;
  ChangePin(argument: _lastmile_v1_ChangePinRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ChangePinResponse__Output>): grpc.ClientUnaryCall;
  ChangePin(argument: _lastmile_v1_ChangePinRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ChangePinResponse__Output>): grpc.ClientUnaryCall;
  ChangePin(argument: _lastmile_v1_ChangePinRequest, callback: grpc.requestCallback<_lastmile_v1_ChangePinResponse__Output>): grpc.ClientUnaryCall;
  changePin(argument: _lastmile_v1_ChangePinRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ChangePinResponse__Output>): grpc.ClientUnaryCall;
  changePin(argument: _lastmile_v1_ChangePinRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ChangePinResponse__Output>): grpc.ClientUnaryCall;
  changePin(argument: _lastmile_v1_ChangePinRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ChangePinResponse__Output>): grpc.ClientUnaryCall;
  changePin(argument: _lastmile_v1_ChangePinRequest, callback: grpc.requestCallback<_lastmile_v1_ChangePinResponse__Output>): grpc.ClientUnaryCall;
  
  CheckPolicy(argument: _lastmile_v1_CheckPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CheckPolicyResponse__Output>): grpc.ClientUnaryCall;
  CheckPolicy(argument: _lastmile_v1_CheckPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_CheckPolicyResponse__Output>): grpc.ClientUnaryCall;
  CheckPolicy(argument: _lastmile_v1_CheckPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CheckPolicyResponse__Output>): grpc.ClientUnaryCall;
  CheckPolicy(argument: _lastmile_v1_CheckPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_CheckPolicyResponse__Output>): grpc.ClientUnaryCall;
  checkPolicy(argument: _lastmile_v1_CheckPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CheckPolicyResponse__Output>): grpc.ClientUnaryCall;
  checkPolicy(argument: _lastmile_v1_CheckPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_CheckPolicyResponse__Output>): grpc.ClientUnaryCall;
  checkPolicy(argument: _lastmile_v1_CheckPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CheckPolicyResponse__Output>): grpc.ClientUnaryCall;
  checkPolicy(argument: _lastmile_v1_CheckPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_CheckPolicyResponse__Output>): grpc.ClientUnaryCall;
  
  CompromiseKeyVersion(argument: _lastmile_v1_CompromiseKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CompromiseKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  CompromiseKeyVersion(argument: _lastmile_v1_CompromiseKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_CompromiseKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  CompromiseKeyVersion(argument: _lastmile_v1_CompromiseKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CompromiseKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  CompromiseKeyVersion(argument: _lastmile_v1_CompromiseKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_CompromiseKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  compromiseKeyVersion(argument: _lastmile_v1_CompromiseKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CompromiseKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  compromiseKeyVersion(argument: _lastmile_v1_CompromiseKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_CompromiseKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  compromiseKeyVersion(argument: _lastmile_v1_CompromiseKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CompromiseKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  compromiseKeyVersion(argument: _lastmile_v1_CompromiseKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_CompromiseKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  
  ConfirmRotation(argument: _lastmile_v1_ConfirmRotationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ConfirmRotationResponse__Output>): grpc.ClientUnaryCall;
  ConfirmRotation(argument: _lastmile_v1_ConfirmRotationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ConfirmRotationResponse__Output>): grpc.ClientUnaryCall;
  ConfirmRotation(argument: _lastmile_v1_ConfirmRotationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ConfirmRotationResponse__Output>): grpc.ClientUnaryCall;
  ConfirmRotation(argument: _lastmile_v1_ConfirmRotationRequest, callback: grpc.requestCallback<_lastmile_v1_ConfirmRotationResponse__Output>): grpc.ClientUnaryCall;
  confirmRotation(argument: _lastmile_v1_ConfirmRotationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ConfirmRotationResponse__Output>): grpc.ClientUnaryCall;
  confirmRotation(argument: _lastmile_v1_ConfirmRotationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ConfirmRotationResponse__Output>): grpc.ClientUnaryCall;
  confirmRotation(argument: _lastmile_v1_ConfirmRotationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ConfirmRotationResponse__Output>): grpc.ClientUnaryCall;
  confirmRotation(argument: _lastmile_v1_ConfirmRotationRequest, callback: grpc.requestCallback<_lastmile_v1_ConfirmRotationResponse__Output>): grpc.ClientUnaryCall;
  
  CreateCsr(argument: _lastmile_v1_CreateCsrRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CreateCsrResponse__Output>): grpc.ClientUnaryCall;
  CreateCsr(argument: _lastmile_v1_CreateCsrRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_CreateCsrResponse__Output>): grpc.ClientUnaryCall;
  CreateCsr(argument: _lastmile_v1_CreateCsrRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CreateCsrResponse__Output>): grpc.ClientUnaryCall;
  CreateCsr(argument: _lastmile_v1_CreateCsrRequest, callback: grpc.requestCallback<_lastmile_v1_CreateCsrResponse__Output>): grpc.ClientUnaryCall;
  createCsr(argument: _lastmile_v1_CreateCsrRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CreateCsrResponse__Output>): grpc.ClientUnaryCall;
  createCsr(argument: _lastmile_v1_CreateCsrRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_CreateCsrResponse__Output>): grpc.ClientUnaryCall;
  createCsr(argument: _lastmile_v1_CreateCsrRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CreateCsrResponse__Output>): grpc.ClientUnaryCall;
  createCsr(argument: _lastmile_v1_CreateCsrRequest, callback: grpc.requestCallback<_lastmile_v1_CreateCsrResponse__Output>): grpc.ClientUnaryCall;
  
  CreateKey(argument: _lastmile_v1_CreateKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CreateKeyResponse__Output>): grpc.ClientUnaryCall;
  CreateKey(argument: _lastmile_v1_CreateKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_CreateKeyResponse__Output>): grpc.ClientUnaryCall;
  CreateKey(argument: _lastmile_v1_CreateKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CreateKeyResponse__Output>): grpc.ClientUnaryCall;
  CreateKey(argument: _lastmile_v1_CreateKeyRequest, callback: grpc.requestCallback<_lastmile_v1_CreateKeyResponse__Output>): grpc.ClientUnaryCall;
  createKey(argument: _lastmile_v1_CreateKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CreateKeyResponse__Output>): grpc.ClientUnaryCall;
  createKey(argument: _lastmile_v1_CreateKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_CreateKeyResponse__Output>): grpc.ClientUnaryCall;
  createKey(argument: _lastmile_v1_CreateKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_CreateKeyResponse__Output>): grpc.ClientUnaryCall;
  createKey(argument: _lastmile_v1_CreateKeyRequest, callback: grpc.requestCallback<_lastmile_v1_CreateKeyResponse__Output>): grpc.ClientUnaryCall;
  
  DeactivateKeyVersion(argument: _lastmile_v1_DeactivateKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DeactivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  DeactivateKeyVersion(argument: _lastmile_v1_DeactivateKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DeactivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  DeactivateKeyVersion(argument: _lastmile_v1_DeactivateKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DeactivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  DeactivateKeyVersion(argument: _lastmile_v1_DeactivateKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_DeactivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  deactivateKeyVersion(argument: _lastmile_v1_DeactivateKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DeactivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  deactivateKeyVersion(argument: _lastmile_v1_DeactivateKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DeactivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  deactivateKeyVersion(argument: _lastmile_v1_DeactivateKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DeactivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  deactivateKeyVersion(argument: _lastmile_v1_DeactivateKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_DeactivateKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  
  DeclarePinChange(argument: _lastmile_v1_DeclarePinChangeRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DeclarePinChangeResponse__Output>): grpc.ClientUnaryCall;
  DeclarePinChange(argument: _lastmile_v1_DeclarePinChangeRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DeclarePinChangeResponse__Output>): grpc.ClientUnaryCall;
  DeclarePinChange(argument: _lastmile_v1_DeclarePinChangeRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DeclarePinChangeResponse__Output>): grpc.ClientUnaryCall;
  DeclarePinChange(argument: _lastmile_v1_DeclarePinChangeRequest, callback: grpc.requestCallback<_lastmile_v1_DeclarePinChangeResponse__Output>): grpc.ClientUnaryCall;
  declarePinChange(argument: _lastmile_v1_DeclarePinChangeRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DeclarePinChangeResponse__Output>): grpc.ClientUnaryCall;
  declarePinChange(argument: _lastmile_v1_DeclarePinChangeRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DeclarePinChangeResponse__Output>): grpc.ClientUnaryCall;
  declarePinChange(argument: _lastmile_v1_DeclarePinChangeRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DeclarePinChangeResponse__Output>): grpc.ClientUnaryCall;
  declarePinChange(argument: _lastmile_v1_DeclarePinChangeRequest, callback: grpc.requestCallback<_lastmile_v1_DeclarePinChangeResponse__Output>): grpc.ClientUnaryCall;
  
  DestroyKeyVersion(argument: _lastmile_v1_DestroyKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DestroyKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  DestroyKeyVersion(argument: _lastmile_v1_DestroyKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DestroyKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  DestroyKeyVersion(argument: _lastmile_v1_DestroyKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DestroyKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  DestroyKeyVersion(argument: _lastmile_v1_DestroyKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_DestroyKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  destroyKeyVersion(argument: _lastmile_v1_DestroyKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DestroyKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  destroyKeyVersion(argument: _lastmile_v1_DestroyKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DestroyKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  destroyKeyVersion(argument: _lastmile_v1_DestroyKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DestroyKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  destroyKeyVersion(argument: _lastmile_v1_DestroyKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_DestroyKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  
  DiffConfiguration(argument: _lastmile_v1_DiffConfigurationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DiffConfigurationResponse__Output>): grpc.ClientUnaryCall;
  DiffConfiguration(argument: _lastmile_v1_DiffConfigurationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DiffConfigurationResponse__Output>): grpc.ClientUnaryCall;
  DiffConfiguration(argument: _lastmile_v1_DiffConfigurationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DiffConfigurationResponse__Output>): grpc.ClientUnaryCall;
  DiffConfiguration(argument: _lastmile_v1_DiffConfigurationRequest, callback: grpc.requestCallback<_lastmile_v1_DiffConfigurationResponse__Output>): grpc.ClientUnaryCall;
  diffConfiguration(argument: _lastmile_v1_DiffConfigurationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DiffConfigurationResponse__Output>): grpc.ClientUnaryCall;
  diffConfiguration(argument: _lastmile_v1_DiffConfigurationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DiffConfigurationResponse__Output>): grpc.ClientUnaryCall;
  diffConfiguration(argument: _lastmile_v1_DiffConfigurationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DiffConfigurationResponse__Output>): grpc.ClientUnaryCall;
  diffConfiguration(argument: _lastmile_v1_DiffConfigurationRequest, callback: grpc.requestCallback<_lastmile_v1_DiffConfigurationResponse__Output>): grpc.ClientUnaryCall;
  
  DismissCertificates(argument: _lastmile_v1_DismissCertificatesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DismissCertificatesResponse__Output>): grpc.ClientUnaryCall;
  DismissCertificates(argument: _lastmile_v1_DismissCertificatesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DismissCertificatesResponse__Output>): grpc.ClientUnaryCall;
  DismissCertificates(argument: _lastmile_v1_DismissCertificatesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DismissCertificatesResponse__Output>): grpc.ClientUnaryCall;
  DismissCertificates(argument: _lastmile_v1_DismissCertificatesRequest, callback: grpc.requestCallback<_lastmile_v1_DismissCertificatesResponse__Output>): grpc.ClientUnaryCall;
  dismissCertificates(argument: _lastmile_v1_DismissCertificatesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DismissCertificatesResponse__Output>): grpc.ClientUnaryCall;
  dismissCertificates(argument: _lastmile_v1_DismissCertificatesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DismissCertificatesResponse__Output>): grpc.ClientUnaryCall;
  dismissCertificates(argument: _lastmile_v1_DismissCertificatesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DismissCertificatesResponse__Output>): grpc.ClientUnaryCall;
  dismissCertificates(argument: _lastmile_v1_DismissCertificatesRequest, callback: grpc.requestCallback<_lastmile_v1_DismissCertificatesResponse__Output>): grpc.ClientUnaryCall;
  
  DismissUnknownVersions(argument: _lastmile_v1_DismissUnknownVersionsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DismissUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  DismissUnknownVersions(argument: _lastmile_v1_DismissUnknownVersionsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DismissUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  DismissUnknownVersions(argument: _lastmile_v1_DismissUnknownVersionsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DismissUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  DismissUnknownVersions(argument: _lastmile_v1_DismissUnknownVersionsRequest, callback: grpc.requestCallback<_lastmile_v1_DismissUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  dismissUnknownVersions(argument: _lastmile_v1_DismissUnknownVersionsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DismissUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  dismissUnknownVersions(argument: _lastmile_v1_DismissUnknownVersionsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DismissUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  dismissUnknownVersions(argument: _lastmile_v1_DismissUnknownVersionsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DismissUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  dismissUnknownVersions(argument: _lastmile_v1_DismissUnknownVersionsRequest, callback: grpc.requestCallback<_lastmile_v1_DismissUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  
  DrainBroker(argument: _lastmile_v1_DrainBrokerRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DrainBrokerResponse__Output>): grpc.ClientUnaryCall;
  DrainBroker(argument: _lastmile_v1_DrainBrokerRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DrainBrokerResponse__Output>): grpc.ClientUnaryCall;
  DrainBroker(argument: _lastmile_v1_DrainBrokerRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DrainBrokerResponse__Output>): grpc.ClientUnaryCall;
  DrainBroker(argument: _lastmile_v1_DrainBrokerRequest, callback: grpc.requestCallback<_lastmile_v1_DrainBrokerResponse__Output>): grpc.ClientUnaryCall;
  drainBroker(argument: _lastmile_v1_DrainBrokerRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DrainBrokerResponse__Output>): grpc.ClientUnaryCall;
  drainBroker(argument: _lastmile_v1_DrainBrokerRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DrainBrokerResponse__Output>): grpc.ClientUnaryCall;
  drainBroker(argument: _lastmile_v1_DrainBrokerRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DrainBrokerResponse__Output>): grpc.ClientUnaryCall;
  drainBroker(argument: _lastmile_v1_DrainBrokerRequest, callback: grpc.requestCallback<_lastmile_v1_DrainBrokerResponse__Output>): grpc.ClientUnaryCall;
  
  DrainToken(argument: _lastmile_v1_DrainTokenRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DrainTokenResponse__Output>): grpc.ClientUnaryCall;
  DrainToken(argument: _lastmile_v1_DrainTokenRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DrainTokenResponse__Output>): grpc.ClientUnaryCall;
  DrainToken(argument: _lastmile_v1_DrainTokenRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DrainTokenResponse__Output>): grpc.ClientUnaryCall;
  DrainToken(argument: _lastmile_v1_DrainTokenRequest, callback: grpc.requestCallback<_lastmile_v1_DrainTokenResponse__Output>): grpc.ClientUnaryCall;
  drainToken(argument: _lastmile_v1_DrainTokenRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DrainTokenResponse__Output>): grpc.ClientUnaryCall;
  drainToken(argument: _lastmile_v1_DrainTokenRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_DrainTokenResponse__Output>): grpc.ClientUnaryCall;
  drainToken(argument: _lastmile_v1_DrainTokenRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_DrainTokenResponse__Output>): grpc.ClientUnaryCall;
  drainToken(argument: _lastmile_v1_DrainTokenRequest, callback: grpc.requestCallback<_lastmile_v1_DrainTokenResponse__Output>): grpc.ClientUnaryCall;
  
  ExpectFindings(argument: _lastmile_v1_ExpectFindingsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ExpectFindingsResponse__Output>): grpc.ClientUnaryCall;
  ExpectFindings(argument: _lastmile_v1_ExpectFindingsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ExpectFindingsResponse__Output>): grpc.ClientUnaryCall;
  ExpectFindings(argument: _lastmile_v1_ExpectFindingsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ExpectFindingsResponse__Output>): grpc.ClientUnaryCall;
  ExpectFindings(argument: _lastmile_v1_ExpectFindingsRequest, callback: grpc.requestCallback<_lastmile_v1_ExpectFindingsResponse__Output>): grpc.ClientUnaryCall;
  expectFindings(argument: _lastmile_v1_ExpectFindingsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ExpectFindingsResponse__Output>): grpc.ClientUnaryCall;
  expectFindings(argument: _lastmile_v1_ExpectFindingsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ExpectFindingsResponse__Output>): grpc.ClientUnaryCall;
  expectFindings(argument: _lastmile_v1_ExpectFindingsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ExpectFindingsResponse__Output>): grpc.ClientUnaryCall;
  expectFindings(argument: _lastmile_v1_ExpectFindingsRequest, callback: grpc.requestCallback<_lastmile_v1_ExpectFindingsResponse__Output>): grpc.ClientUnaryCall;
  
  ExplainPolicy(argument: _lastmile_v1_ExplainPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ExplainPolicyResponse__Output>): grpc.ClientUnaryCall;
  ExplainPolicy(argument: _lastmile_v1_ExplainPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ExplainPolicyResponse__Output>): grpc.ClientUnaryCall;
  ExplainPolicy(argument: _lastmile_v1_ExplainPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ExplainPolicyResponse__Output>): grpc.ClientUnaryCall;
  ExplainPolicy(argument: _lastmile_v1_ExplainPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_ExplainPolicyResponse__Output>): grpc.ClientUnaryCall;
  explainPolicy(argument: _lastmile_v1_ExplainPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ExplainPolicyResponse__Output>): grpc.ClientUnaryCall;
  explainPolicy(argument: _lastmile_v1_ExplainPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ExplainPolicyResponse__Output>): grpc.ClientUnaryCall;
  explainPolicy(argument: _lastmile_v1_ExplainPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ExplainPolicyResponse__Output>): grpc.ClientUnaryCall;
  explainPolicy(argument: _lastmile_v1_ExplainPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_ExplainPolicyResponse__Output>): grpc.ClientUnaryCall;
  
  Freeze(argument: _lastmile_v1_FreezeRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_FreezeResponse__Output>): grpc.ClientUnaryCall;
  Freeze(argument: _lastmile_v1_FreezeRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_FreezeResponse__Output>): grpc.ClientUnaryCall;
  Freeze(argument: _lastmile_v1_FreezeRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_FreezeResponse__Output>): grpc.ClientUnaryCall;
  Freeze(argument: _lastmile_v1_FreezeRequest, callback: grpc.requestCallback<_lastmile_v1_FreezeResponse__Output>): grpc.ClientUnaryCall;
  freeze(argument: _lastmile_v1_FreezeRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_FreezeResponse__Output>): grpc.ClientUnaryCall;
  freeze(argument: _lastmile_v1_FreezeRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_FreezeResponse__Output>): grpc.ClientUnaryCall;
  freeze(argument: _lastmile_v1_FreezeRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_FreezeResponse__Output>): grpc.ClientUnaryCall;
  freeze(argument: _lastmile_v1_FreezeRequest, callback: grpc.requestCallback<_lastmile_v1_FreezeResponse__Output>): grpc.ClientUnaryCall;
  
  GetKey(argument: _lastmile_v1_GetKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetKeyResponse__Output>): grpc.ClientUnaryCall;
  GetKey(argument: _lastmile_v1_GetKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetKeyResponse__Output>): grpc.ClientUnaryCall;
  GetKey(argument: _lastmile_v1_GetKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetKeyResponse__Output>): grpc.ClientUnaryCall;
  GetKey(argument: _lastmile_v1_GetKeyRequest, callback: grpc.requestCallback<_lastmile_v1_GetKeyResponse__Output>): grpc.ClientUnaryCall;
  getKey(argument: _lastmile_v1_GetKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetKeyResponse__Output>): grpc.ClientUnaryCall;
  getKey(argument: _lastmile_v1_GetKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetKeyResponse__Output>): grpc.ClientUnaryCall;
  getKey(argument: _lastmile_v1_GetKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetKeyResponse__Output>): grpc.ClientUnaryCall;
  getKey(argument: _lastmile_v1_GetKeyRequest, callback: grpc.requestCallback<_lastmile_v1_GetKeyResponse__Output>): grpc.ClientUnaryCall;
  
  GetOutstanding(argument: _lastmile_v1_GetOutstandingRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetOutstandingResponse__Output>): grpc.ClientUnaryCall;
  GetOutstanding(argument: _lastmile_v1_GetOutstandingRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetOutstandingResponse__Output>): grpc.ClientUnaryCall;
  GetOutstanding(argument: _lastmile_v1_GetOutstandingRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetOutstandingResponse__Output>): grpc.ClientUnaryCall;
  GetOutstanding(argument: _lastmile_v1_GetOutstandingRequest, callback: grpc.requestCallback<_lastmile_v1_GetOutstandingResponse__Output>): grpc.ClientUnaryCall;
  getOutstanding(argument: _lastmile_v1_GetOutstandingRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetOutstandingResponse__Output>): grpc.ClientUnaryCall;
  getOutstanding(argument: _lastmile_v1_GetOutstandingRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetOutstandingResponse__Output>): grpc.ClientUnaryCall;
  getOutstanding(argument: _lastmile_v1_GetOutstandingRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetOutstandingResponse__Output>): grpc.ClientUnaryCall;
  getOutstanding(argument: _lastmile_v1_GetOutstandingRequest, callback: grpc.requestCallback<_lastmile_v1_GetOutstandingResponse__Output>): grpc.ClientUnaryCall;
  
  GetPolicy(argument: _lastmile_v1_GetPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetPolicyResponse__Output>): grpc.ClientUnaryCall;
  GetPolicy(argument: _lastmile_v1_GetPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetPolicyResponse__Output>): grpc.ClientUnaryCall;
  GetPolicy(argument: _lastmile_v1_GetPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetPolicyResponse__Output>): grpc.ClientUnaryCall;
  GetPolicy(argument: _lastmile_v1_GetPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_GetPolicyResponse__Output>): grpc.ClientUnaryCall;
  getPolicy(argument: _lastmile_v1_GetPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetPolicyResponse__Output>): grpc.ClientUnaryCall;
  getPolicy(argument: _lastmile_v1_GetPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetPolicyResponse__Output>): grpc.ClientUnaryCall;
  getPolicy(argument: _lastmile_v1_GetPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetPolicyResponse__Output>): grpc.ClientUnaryCall;
  getPolicy(argument: _lastmile_v1_GetPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_GetPolicyResponse__Output>): grpc.ClientUnaryCall;
  
  GetPolicyStage(argument: _lastmile_v1_GetPolicyStageRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  GetPolicyStage(argument: _lastmile_v1_GetPolicyStageRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  GetPolicyStage(argument: _lastmile_v1_GetPolicyStageRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  GetPolicyStage(argument: _lastmile_v1_GetPolicyStageRequest, callback: grpc.requestCallback<_lastmile_v1_GetPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  getPolicyStage(argument: _lastmile_v1_GetPolicyStageRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  getPolicyStage(argument: _lastmile_v1_GetPolicyStageRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  getPolicyStage(argument: _lastmile_v1_GetPolicyStageRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  getPolicyStage(argument: _lastmile_v1_GetPolicyStageRequest, callback: grpc.requestCallback<_lastmile_v1_GetPolicyStageResponse__Output>): grpc.ClientUnaryCall;
  
  GetReadmission(argument: _lastmile_v1_GetReadmissionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetReadmissionResponse__Output>): grpc.ClientUnaryCall;
  GetReadmission(argument: _lastmile_v1_GetReadmissionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetReadmissionResponse__Output>): grpc.ClientUnaryCall;
  GetReadmission(argument: _lastmile_v1_GetReadmissionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetReadmissionResponse__Output>): grpc.ClientUnaryCall;
  GetReadmission(argument: _lastmile_v1_GetReadmissionRequest, callback: grpc.requestCallback<_lastmile_v1_GetReadmissionResponse__Output>): grpc.ClientUnaryCall;
  getReadmission(argument: _lastmile_v1_GetReadmissionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetReadmissionResponse__Output>): grpc.ClientUnaryCall;
  getReadmission(argument: _lastmile_v1_GetReadmissionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetReadmissionResponse__Output>): grpc.ClientUnaryCall;
  getReadmission(argument: _lastmile_v1_GetReadmissionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetReadmissionResponse__Output>): grpc.ClientUnaryCall;
  getReadmission(argument: _lastmile_v1_GetReadmissionRequest, callback: grpc.requestCallback<_lastmile_v1_GetReadmissionResponse__Output>): grpc.ClientUnaryCall;
  
  GetStatus(argument: _lastmile_v1_GetStatusRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetStatusResponse__Output>): grpc.ClientUnaryCall;
  GetStatus(argument: _lastmile_v1_GetStatusRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetStatusResponse__Output>): grpc.ClientUnaryCall;
  GetStatus(argument: _lastmile_v1_GetStatusRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetStatusResponse__Output>): grpc.ClientUnaryCall;
  GetStatus(argument: _lastmile_v1_GetStatusRequest, callback: grpc.requestCallback<_lastmile_v1_GetStatusResponse__Output>): grpc.ClientUnaryCall;
  getStatus(argument: _lastmile_v1_GetStatusRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetStatusResponse__Output>): grpc.ClientUnaryCall;
  getStatus(argument: _lastmile_v1_GetStatusRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetStatusResponse__Output>): grpc.ClientUnaryCall;
  getStatus(argument: _lastmile_v1_GetStatusRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetStatusResponse__Output>): grpc.ClientUnaryCall;
  getStatus(argument: _lastmile_v1_GetStatusRequest, callback: grpc.requestCallback<_lastmile_v1_GetStatusResponse__Output>): grpc.ClientUnaryCall;
  
  GetTenantPolicy(argument: _lastmile_v1_GetTenantPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  GetTenantPolicy(argument: _lastmile_v1_GetTenantPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  GetTenantPolicy(argument: _lastmile_v1_GetTenantPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  GetTenantPolicy(argument: _lastmile_v1_GetTenantPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_GetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  getTenantPolicy(argument: _lastmile_v1_GetTenantPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  getTenantPolicy(argument: _lastmile_v1_GetTenantPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  getTenantPolicy(argument: _lastmile_v1_GetTenantPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  getTenantPolicy(argument: _lastmile_v1_GetTenantPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_GetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  
  GetUpgrade(argument: _lastmile_v1_GetUpgradeRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetUpgradeResponse__Output>): grpc.ClientUnaryCall;
  GetUpgrade(argument: _lastmile_v1_GetUpgradeRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetUpgradeResponse__Output>): grpc.ClientUnaryCall;
  GetUpgrade(argument: _lastmile_v1_GetUpgradeRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetUpgradeResponse__Output>): grpc.ClientUnaryCall;
  GetUpgrade(argument: _lastmile_v1_GetUpgradeRequest, callback: grpc.requestCallback<_lastmile_v1_GetUpgradeResponse__Output>): grpc.ClientUnaryCall;
  getUpgrade(argument: _lastmile_v1_GetUpgradeRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetUpgradeResponse__Output>): grpc.ClientUnaryCall;
  getUpgrade(argument: _lastmile_v1_GetUpgradeRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetUpgradeResponse__Output>): grpc.ClientUnaryCall;
  getUpgrade(argument: _lastmile_v1_GetUpgradeRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetUpgradeResponse__Output>): grpc.ClientUnaryCall;
  getUpgrade(argument: _lastmile_v1_GetUpgradeRequest, callback: grpc.requestCallback<_lastmile_v1_GetUpgradeResponse__Output>): grpc.ClientUnaryCall;
  
  GoOnWithout(argument: _lastmile_v1_GoOnWithoutRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GoOnWithoutResponse__Output>): grpc.ClientUnaryCall;
  GoOnWithout(argument: _lastmile_v1_GoOnWithoutRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GoOnWithoutResponse__Output>): grpc.ClientUnaryCall;
  GoOnWithout(argument: _lastmile_v1_GoOnWithoutRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GoOnWithoutResponse__Output>): grpc.ClientUnaryCall;
  GoOnWithout(argument: _lastmile_v1_GoOnWithoutRequest, callback: grpc.requestCallback<_lastmile_v1_GoOnWithoutResponse__Output>): grpc.ClientUnaryCall;
  goOnWithout(argument: _lastmile_v1_GoOnWithoutRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GoOnWithoutResponse__Output>): grpc.ClientUnaryCall;
  goOnWithout(argument: _lastmile_v1_GoOnWithoutRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GoOnWithoutResponse__Output>): grpc.ClientUnaryCall;
  goOnWithout(argument: _lastmile_v1_GoOnWithoutRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GoOnWithoutResponse__Output>): grpc.ClientUnaryCall;
  goOnWithout(argument: _lastmile_v1_GoOnWithoutRequest, callback: grpc.requestCallback<_lastmile_v1_GoOnWithoutResponse__Output>): grpc.ClientUnaryCall;
  
  HoldLogins(argument: _lastmile_v1_HoldLoginsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_HoldLoginsResponse__Output>): grpc.ClientUnaryCall;
  HoldLogins(argument: _lastmile_v1_HoldLoginsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_HoldLoginsResponse__Output>): grpc.ClientUnaryCall;
  HoldLogins(argument: _lastmile_v1_HoldLoginsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_HoldLoginsResponse__Output>): grpc.ClientUnaryCall;
  HoldLogins(argument: _lastmile_v1_HoldLoginsRequest, callback: grpc.requestCallback<_lastmile_v1_HoldLoginsResponse__Output>): grpc.ClientUnaryCall;
  holdLogins(argument: _lastmile_v1_HoldLoginsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_HoldLoginsResponse__Output>): grpc.ClientUnaryCall;
  holdLogins(argument: _lastmile_v1_HoldLoginsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_HoldLoginsResponse__Output>): grpc.ClientUnaryCall;
  holdLogins(argument: _lastmile_v1_HoldLoginsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_HoldLoginsResponse__Output>): grpc.ClientUnaryCall;
  holdLogins(argument: _lastmile_v1_HoldLoginsRequest, callback: grpc.requestCallback<_lastmile_v1_HoldLoginsResponse__Output>): grpc.ClientUnaryCall;
  
  ImportKey(argument: _lastmile_v1_ImportKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ImportKeyResponse__Output>): grpc.ClientUnaryCall;
  ImportKey(argument: _lastmile_v1_ImportKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ImportKeyResponse__Output>): grpc.ClientUnaryCall;
  ImportKey(argument: _lastmile_v1_ImportKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ImportKeyResponse__Output>): grpc.ClientUnaryCall;
  ImportKey(argument: _lastmile_v1_ImportKeyRequest, callback: grpc.requestCallback<_lastmile_v1_ImportKeyResponse__Output>): grpc.ClientUnaryCall;
  importKey(argument: _lastmile_v1_ImportKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ImportKeyResponse__Output>): grpc.ClientUnaryCall;
  importKey(argument: _lastmile_v1_ImportKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ImportKeyResponse__Output>): grpc.ClientUnaryCall;
  importKey(argument: _lastmile_v1_ImportKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ImportKeyResponse__Output>): grpc.ClientUnaryCall;
  importKey(argument: _lastmile_v1_ImportKeyRequest, callback: grpc.requestCallback<_lastmile_v1_ImportKeyResponse__Output>): grpc.ClientUnaryCall;
  
  ListBudgets(argument: _lastmile_v1_ListBudgetsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListBudgetsResponse__Output>): grpc.ClientUnaryCall;
  ListBudgets(argument: _lastmile_v1_ListBudgetsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListBudgetsResponse__Output>): grpc.ClientUnaryCall;
  ListBudgets(argument: _lastmile_v1_ListBudgetsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListBudgetsResponse__Output>): grpc.ClientUnaryCall;
  ListBudgets(argument: _lastmile_v1_ListBudgetsRequest, callback: grpc.requestCallback<_lastmile_v1_ListBudgetsResponse__Output>): grpc.ClientUnaryCall;
  listBudgets(argument: _lastmile_v1_ListBudgetsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListBudgetsResponse__Output>): grpc.ClientUnaryCall;
  listBudgets(argument: _lastmile_v1_ListBudgetsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListBudgetsResponse__Output>): grpc.ClientUnaryCall;
  listBudgets(argument: _lastmile_v1_ListBudgetsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListBudgetsResponse__Output>): grpc.ClientUnaryCall;
  listBudgets(argument: _lastmile_v1_ListBudgetsRequest, callback: grpc.requestCallback<_lastmile_v1_ListBudgetsResponse__Output>): grpc.ClientUnaryCall;
  
  ListCertificates(argument: _lastmile_v1_ListCertificatesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListCertificatesResponse__Output>): grpc.ClientUnaryCall;
  ListCertificates(argument: _lastmile_v1_ListCertificatesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListCertificatesResponse__Output>): grpc.ClientUnaryCall;
  ListCertificates(argument: _lastmile_v1_ListCertificatesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListCertificatesResponse__Output>): grpc.ClientUnaryCall;
  ListCertificates(argument: _lastmile_v1_ListCertificatesRequest, callback: grpc.requestCallback<_lastmile_v1_ListCertificatesResponse__Output>): grpc.ClientUnaryCall;
  listCertificates(argument: _lastmile_v1_ListCertificatesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListCertificatesResponse__Output>): grpc.ClientUnaryCall;
  listCertificates(argument: _lastmile_v1_ListCertificatesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListCertificatesResponse__Output>): grpc.ClientUnaryCall;
  listCertificates(argument: _lastmile_v1_ListCertificatesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListCertificatesResponse__Output>): grpc.ClientUnaryCall;
  listCertificates(argument: _lastmile_v1_ListCertificatesRequest, callback: grpc.requestCallback<_lastmile_v1_ListCertificatesResponse__Output>): grpc.ClientUnaryCall;
  
  ListFormerMembers(argument: _lastmile_v1_ListFormerMembersRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListFormerMembersResponse__Output>): grpc.ClientUnaryCall;
  ListFormerMembers(argument: _lastmile_v1_ListFormerMembersRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListFormerMembersResponse__Output>): grpc.ClientUnaryCall;
  ListFormerMembers(argument: _lastmile_v1_ListFormerMembersRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListFormerMembersResponse__Output>): grpc.ClientUnaryCall;
  ListFormerMembers(argument: _lastmile_v1_ListFormerMembersRequest, callback: grpc.requestCallback<_lastmile_v1_ListFormerMembersResponse__Output>): grpc.ClientUnaryCall;
  listFormerMembers(argument: _lastmile_v1_ListFormerMembersRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListFormerMembersResponse__Output>): grpc.ClientUnaryCall;
  listFormerMembers(argument: _lastmile_v1_ListFormerMembersRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListFormerMembersResponse__Output>): grpc.ClientUnaryCall;
  listFormerMembers(argument: _lastmile_v1_ListFormerMembersRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListFormerMembersResponse__Output>): grpc.ClientUnaryCall;
  listFormerMembers(argument: _lastmile_v1_ListFormerMembersRequest, callback: grpc.requestCallback<_lastmile_v1_ListFormerMembersResponse__Output>): grpc.ClientUnaryCall;
  
  ListFreezes(argument: _lastmile_v1_ListFreezesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListFreezesResponse__Output>): grpc.ClientUnaryCall;
  ListFreezes(argument: _lastmile_v1_ListFreezesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListFreezesResponse__Output>): grpc.ClientUnaryCall;
  ListFreezes(argument: _lastmile_v1_ListFreezesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListFreezesResponse__Output>): grpc.ClientUnaryCall;
  ListFreezes(argument: _lastmile_v1_ListFreezesRequest, callback: grpc.requestCallback<_lastmile_v1_ListFreezesResponse__Output>): grpc.ClientUnaryCall;
  listFreezes(argument: _lastmile_v1_ListFreezesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListFreezesResponse__Output>): grpc.ClientUnaryCall;
  listFreezes(argument: _lastmile_v1_ListFreezesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListFreezesResponse__Output>): grpc.ClientUnaryCall;
  listFreezes(argument: _lastmile_v1_ListFreezesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListFreezesResponse__Output>): grpc.ClientUnaryCall;
  listFreezes(argument: _lastmile_v1_ListFreezesRequest, callback: grpc.requestCallback<_lastmile_v1_ListFreezesResponse__Output>): grpc.ClientUnaryCall;
  
  ListKeyConsumers(argument: _lastmile_v1_ListKeyConsumersRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListKeyConsumersResponse__Output>): grpc.ClientUnaryCall;
  ListKeyConsumers(argument: _lastmile_v1_ListKeyConsumersRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListKeyConsumersResponse__Output>): grpc.ClientUnaryCall;
  ListKeyConsumers(argument: _lastmile_v1_ListKeyConsumersRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListKeyConsumersResponse__Output>): grpc.ClientUnaryCall;
  ListKeyConsumers(argument: _lastmile_v1_ListKeyConsumersRequest, callback: grpc.requestCallback<_lastmile_v1_ListKeyConsumersResponse__Output>): grpc.ClientUnaryCall;
  listKeyConsumers(argument: _lastmile_v1_ListKeyConsumersRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListKeyConsumersResponse__Output>): grpc.ClientUnaryCall;
  listKeyConsumers(argument: _lastmile_v1_ListKeyConsumersRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListKeyConsumersResponse__Output>): grpc.ClientUnaryCall;
  listKeyConsumers(argument: _lastmile_v1_ListKeyConsumersRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListKeyConsumersResponse__Output>): grpc.ClientUnaryCall;
  listKeyConsumers(argument: _lastmile_v1_ListKeyConsumersRequest, callback: grpc.requestCallback<_lastmile_v1_ListKeyConsumersResponse__Output>): grpc.ClientUnaryCall;
  
  ListKeyVersions(argument: _lastmile_v1_ListKeyVersionsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  ListKeyVersions(argument: _lastmile_v1_ListKeyVersionsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  ListKeyVersions(argument: _lastmile_v1_ListKeyVersionsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  ListKeyVersions(argument: _lastmile_v1_ListKeyVersionsRequest, callback: grpc.requestCallback<_lastmile_v1_ListKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  listKeyVersions(argument: _lastmile_v1_ListKeyVersionsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  listKeyVersions(argument: _lastmile_v1_ListKeyVersionsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  listKeyVersions(argument: _lastmile_v1_ListKeyVersionsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  listKeyVersions(argument: _lastmile_v1_ListKeyVersionsRequest, callback: grpc.requestCallback<_lastmile_v1_ListKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  
  ListOwners(argument: _lastmile_v1_ListOwnersRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListOwnersResponse__Output>): grpc.ClientUnaryCall;
  ListOwners(argument: _lastmile_v1_ListOwnersRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListOwnersResponse__Output>): grpc.ClientUnaryCall;
  ListOwners(argument: _lastmile_v1_ListOwnersRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListOwnersResponse__Output>): grpc.ClientUnaryCall;
  ListOwners(argument: _lastmile_v1_ListOwnersRequest, callback: grpc.requestCallback<_lastmile_v1_ListOwnersResponse__Output>): grpc.ClientUnaryCall;
  listOwners(argument: _lastmile_v1_ListOwnersRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListOwnersResponse__Output>): grpc.ClientUnaryCall;
  listOwners(argument: _lastmile_v1_ListOwnersRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListOwnersResponse__Output>): grpc.ClientUnaryCall;
  listOwners(argument: _lastmile_v1_ListOwnersRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListOwnersResponse__Output>): grpc.ClientUnaryCall;
  listOwners(argument: _lastmile_v1_ListOwnersRequest, callback: grpc.requestCallback<_lastmile_v1_ListOwnersResponse__Output>): grpc.ClientUnaryCall;
  
  ListPolicies(argument: _lastmile_v1_ListPoliciesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListPoliciesResponse__Output>): grpc.ClientUnaryCall;
  ListPolicies(argument: _lastmile_v1_ListPoliciesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListPoliciesResponse__Output>): grpc.ClientUnaryCall;
  ListPolicies(argument: _lastmile_v1_ListPoliciesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListPoliciesResponse__Output>): grpc.ClientUnaryCall;
  ListPolicies(argument: _lastmile_v1_ListPoliciesRequest, callback: grpc.requestCallback<_lastmile_v1_ListPoliciesResponse__Output>): grpc.ClientUnaryCall;
  listPolicies(argument: _lastmile_v1_ListPoliciesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListPoliciesResponse__Output>): grpc.ClientUnaryCall;
  listPolicies(argument: _lastmile_v1_ListPoliciesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListPoliciesResponse__Output>): grpc.ClientUnaryCall;
  listPolicies(argument: _lastmile_v1_ListPoliciesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListPoliciesResponse__Output>): grpc.ClientUnaryCall;
  listPolicies(argument: _lastmile_v1_ListPoliciesRequest, callback: grpc.requestCallback<_lastmile_v1_ListPoliciesResponse__Output>): grpc.ClientUnaryCall;
  
  ListRotationPlans(argument: _lastmile_v1_ListRotationPlansRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListRotationPlansResponse__Output>): grpc.ClientUnaryCall;
  ListRotationPlans(argument: _lastmile_v1_ListRotationPlansRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListRotationPlansResponse__Output>): grpc.ClientUnaryCall;
  ListRotationPlans(argument: _lastmile_v1_ListRotationPlansRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListRotationPlansResponse__Output>): grpc.ClientUnaryCall;
  ListRotationPlans(argument: _lastmile_v1_ListRotationPlansRequest, callback: grpc.requestCallback<_lastmile_v1_ListRotationPlansResponse__Output>): grpc.ClientUnaryCall;
  listRotationPlans(argument: _lastmile_v1_ListRotationPlansRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListRotationPlansResponse__Output>): grpc.ClientUnaryCall;
  listRotationPlans(argument: _lastmile_v1_ListRotationPlansRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListRotationPlansResponse__Output>): grpc.ClientUnaryCall;
  listRotationPlans(argument: _lastmile_v1_ListRotationPlansRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListRotationPlansResponse__Output>): grpc.ClientUnaryCall;
  listRotationPlans(argument: _lastmile_v1_ListRotationPlansRequest, callback: grpc.requestCallback<_lastmile_v1_ListRotationPlansResponse__Output>): grpc.ClientUnaryCall;
  
  ListRotations(argument: _lastmile_v1_ListRotationsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListRotationsResponse__Output>): grpc.ClientUnaryCall;
  ListRotations(argument: _lastmile_v1_ListRotationsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListRotationsResponse__Output>): grpc.ClientUnaryCall;
  ListRotations(argument: _lastmile_v1_ListRotationsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListRotationsResponse__Output>): grpc.ClientUnaryCall;
  ListRotations(argument: _lastmile_v1_ListRotationsRequest, callback: grpc.requestCallback<_lastmile_v1_ListRotationsResponse__Output>): grpc.ClientUnaryCall;
  listRotations(argument: _lastmile_v1_ListRotationsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListRotationsResponse__Output>): grpc.ClientUnaryCall;
  listRotations(argument: _lastmile_v1_ListRotationsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListRotationsResponse__Output>): grpc.ClientUnaryCall;
  listRotations(argument: _lastmile_v1_ListRotationsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListRotationsResponse__Output>): grpc.ClientUnaryCall;
  listRotations(argument: _lastmile_v1_ListRotationsRequest, callback: grpc.requestCallback<_lastmile_v1_ListRotationsResponse__Output>): grpc.ClientUnaryCall;
  
  ListTokenChanges(argument: _lastmile_v1_ListTokenChangesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokenChangesResponse__Output>): grpc.ClientUnaryCall;
  ListTokenChanges(argument: _lastmile_v1_ListTokenChangesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListTokenChangesResponse__Output>): grpc.ClientUnaryCall;
  ListTokenChanges(argument: _lastmile_v1_ListTokenChangesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokenChangesResponse__Output>): grpc.ClientUnaryCall;
  ListTokenChanges(argument: _lastmile_v1_ListTokenChangesRequest, callback: grpc.requestCallback<_lastmile_v1_ListTokenChangesResponse__Output>): grpc.ClientUnaryCall;
  listTokenChanges(argument: _lastmile_v1_ListTokenChangesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokenChangesResponse__Output>): grpc.ClientUnaryCall;
  listTokenChanges(argument: _lastmile_v1_ListTokenChangesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListTokenChangesResponse__Output>): grpc.ClientUnaryCall;
  listTokenChanges(argument: _lastmile_v1_ListTokenChangesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokenChangesResponse__Output>): grpc.ClientUnaryCall;
  listTokenChanges(argument: _lastmile_v1_ListTokenChangesRequest, callback: grpc.requestCallback<_lastmile_v1_ListTokenChangesResponse__Output>): grpc.ClientUnaryCall;
  
  ListTokenObjects(argument: _lastmile_v1_ListTokenObjectsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokenObjectsResponse__Output>): grpc.ClientUnaryCall;
  ListTokenObjects(argument: _lastmile_v1_ListTokenObjectsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListTokenObjectsResponse__Output>): grpc.ClientUnaryCall;
  ListTokenObjects(argument: _lastmile_v1_ListTokenObjectsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokenObjectsResponse__Output>): grpc.ClientUnaryCall;
  ListTokenObjects(argument: _lastmile_v1_ListTokenObjectsRequest, callback: grpc.requestCallback<_lastmile_v1_ListTokenObjectsResponse__Output>): grpc.ClientUnaryCall;
  listTokenObjects(argument: _lastmile_v1_ListTokenObjectsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokenObjectsResponse__Output>): grpc.ClientUnaryCall;
  listTokenObjects(argument: _lastmile_v1_ListTokenObjectsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListTokenObjectsResponse__Output>): grpc.ClientUnaryCall;
  listTokenObjects(argument: _lastmile_v1_ListTokenObjectsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokenObjectsResponse__Output>): grpc.ClientUnaryCall;
  listTokenObjects(argument: _lastmile_v1_ListTokenObjectsRequest, callback: grpc.requestCallback<_lastmile_v1_ListTokenObjectsResponse__Output>): grpc.ClientUnaryCall;
  
  ListTokens(argument: _lastmile_v1_ListTokensRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokensResponse__Output>): grpc.ClientUnaryCall;
  ListTokens(argument: _lastmile_v1_ListTokensRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListTokensResponse__Output>): grpc.ClientUnaryCall;
  ListTokens(argument: _lastmile_v1_ListTokensRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokensResponse__Output>): grpc.ClientUnaryCall;
  ListTokens(argument: _lastmile_v1_ListTokensRequest, callback: grpc.requestCallback<_lastmile_v1_ListTokensResponse__Output>): grpc.ClientUnaryCall;
  listTokens(argument: _lastmile_v1_ListTokensRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokensResponse__Output>): grpc.ClientUnaryCall;
  listTokens(argument: _lastmile_v1_ListTokensRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListTokensResponse__Output>): grpc.ClientUnaryCall;
  listTokens(argument: _lastmile_v1_ListTokensRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListTokensResponse__Output>): grpc.ClientUnaryCall;
  listTokens(argument: _lastmile_v1_ListTokensRequest, callback: grpc.requestCallback<_lastmile_v1_ListTokensResponse__Output>): grpc.ClientUnaryCall;
  
  ListUnknownVersions(argument: _lastmile_v1_ListUnknownVersionsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  ListUnknownVersions(argument: _lastmile_v1_ListUnknownVersionsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  ListUnknownVersions(argument: _lastmile_v1_ListUnknownVersionsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  ListUnknownVersions(argument: _lastmile_v1_ListUnknownVersionsRequest, callback: grpc.requestCallback<_lastmile_v1_ListUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  listUnknownVersions(argument: _lastmile_v1_ListUnknownVersionsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  listUnknownVersions(argument: _lastmile_v1_ListUnknownVersionsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ListUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  listUnknownVersions(argument: _lastmile_v1_ListUnknownVersionsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ListUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  listUnknownVersions(argument: _lastmile_v1_ListUnknownVersionsRequest, callback: grpc.requestCallback<_lastmile_v1_ListUnknownVersionsResponse__Output>): grpc.ClientUnaryCall;
  
  LowerMinDecryptVersion(argument: _lastmile_v1_LowerMinDecryptVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_LowerMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  LowerMinDecryptVersion(argument: _lastmile_v1_LowerMinDecryptVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_LowerMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  LowerMinDecryptVersion(argument: _lastmile_v1_LowerMinDecryptVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_LowerMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  LowerMinDecryptVersion(argument: _lastmile_v1_LowerMinDecryptVersionRequest, callback: grpc.requestCallback<_lastmile_v1_LowerMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  lowerMinDecryptVersion(argument: _lastmile_v1_LowerMinDecryptVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_LowerMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  lowerMinDecryptVersion(argument: _lastmile_v1_LowerMinDecryptVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_LowerMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  lowerMinDecryptVersion(argument: _lastmile_v1_LowerMinDecryptVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_LowerMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  lowerMinDecryptVersion(argument: _lastmile_v1_LowerMinDecryptVersionRequest, callback: grpc.requestCallback<_lastmile_v1_LowerMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  
  PauseRotation(argument: _lastmile_v1_PauseRotationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PauseRotationResponse__Output>): grpc.ClientUnaryCall;
  PauseRotation(argument: _lastmile_v1_PauseRotationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_PauseRotationResponse__Output>): grpc.ClientUnaryCall;
  PauseRotation(argument: _lastmile_v1_PauseRotationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PauseRotationResponse__Output>): grpc.ClientUnaryCall;
  PauseRotation(argument: _lastmile_v1_PauseRotationRequest, callback: grpc.requestCallback<_lastmile_v1_PauseRotationResponse__Output>): grpc.ClientUnaryCall;
  pauseRotation(argument: _lastmile_v1_PauseRotationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PauseRotationResponse__Output>): grpc.ClientUnaryCall;
  pauseRotation(argument: _lastmile_v1_PauseRotationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_PauseRotationResponse__Output>): grpc.ClientUnaryCall;
  pauseRotation(argument: _lastmile_v1_PauseRotationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PauseRotationResponse__Output>): grpc.ClientUnaryCall;
  pauseRotation(argument: _lastmile_v1_PauseRotationRequest, callback: grpc.requestCallback<_lastmile_v1_PauseRotationResponse__Output>): grpc.ClientUnaryCall;
  
  PauseRotationPlan(argument: _lastmile_v1_PauseRotationPlanRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PauseRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  PauseRotationPlan(argument: _lastmile_v1_PauseRotationPlanRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_PauseRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  PauseRotationPlan(argument: _lastmile_v1_PauseRotationPlanRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PauseRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  PauseRotationPlan(argument: _lastmile_v1_PauseRotationPlanRequest, callback: grpc.requestCallback<_lastmile_v1_PauseRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  pauseRotationPlan(argument: _lastmile_v1_PauseRotationPlanRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PauseRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  pauseRotationPlan(argument: _lastmile_v1_PauseRotationPlanRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_PauseRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  pauseRotationPlan(argument: _lastmile_v1_PauseRotationPlanRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PauseRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  pauseRotationPlan(argument: _lastmile_v1_PauseRotationPlanRequest, callback: grpc.requestCallback<_lastmile_v1_PauseRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  
  PlanRotations(argument: _lastmile_v1_PlanRotationsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PlanRotationsResponse__Output>): grpc.ClientUnaryCall;
  PlanRotations(argument: _lastmile_v1_PlanRotationsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_PlanRotationsResponse__Output>): grpc.ClientUnaryCall;
  PlanRotations(argument: _lastmile_v1_PlanRotationsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PlanRotationsResponse__Output>): grpc.ClientUnaryCall;
  PlanRotations(argument: _lastmile_v1_PlanRotationsRequest, callback: grpc.requestCallback<_lastmile_v1_PlanRotationsResponse__Output>): grpc.ClientUnaryCall;
  planRotations(argument: _lastmile_v1_PlanRotationsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PlanRotationsResponse__Output>): grpc.ClientUnaryCall;
  planRotations(argument: _lastmile_v1_PlanRotationsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_PlanRotationsResponse__Output>): grpc.ClientUnaryCall;
  planRotations(argument: _lastmile_v1_PlanRotationsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PlanRotationsResponse__Output>): grpc.ClientUnaryCall;
  planRotations(argument: _lastmile_v1_PlanRotationsRequest, callback: grpc.requestCallback<_lastmile_v1_PlanRotationsResponse__Output>): grpc.ClientUnaryCall;
  
  PrepareKeyVersion(argument: _lastmile_v1_PrepareKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PrepareKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  PrepareKeyVersion(argument: _lastmile_v1_PrepareKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_PrepareKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  PrepareKeyVersion(argument: _lastmile_v1_PrepareKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PrepareKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  PrepareKeyVersion(argument: _lastmile_v1_PrepareKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_PrepareKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  prepareKeyVersion(argument: _lastmile_v1_PrepareKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PrepareKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  prepareKeyVersion(argument: _lastmile_v1_PrepareKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_PrepareKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  prepareKeyVersion(argument: _lastmile_v1_PrepareKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_PrepareKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  prepareKeyVersion(argument: _lastmile_v1_PrepareKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_PrepareKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  
  ProposePolicy(argument: _lastmile_v1_ProposePolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ProposePolicyResponse__Output>): grpc.ClientUnaryCall;
  ProposePolicy(argument: _lastmile_v1_ProposePolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ProposePolicyResponse__Output>): grpc.ClientUnaryCall;
  ProposePolicy(argument: _lastmile_v1_ProposePolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ProposePolicyResponse__Output>): grpc.ClientUnaryCall;
  ProposePolicy(argument: _lastmile_v1_ProposePolicyRequest, callback: grpc.requestCallback<_lastmile_v1_ProposePolicyResponse__Output>): grpc.ClientUnaryCall;
  proposePolicy(argument: _lastmile_v1_ProposePolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ProposePolicyResponse__Output>): grpc.ClientUnaryCall;
  proposePolicy(argument: _lastmile_v1_ProposePolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ProposePolicyResponse__Output>): grpc.ClientUnaryCall;
  proposePolicy(argument: _lastmile_v1_ProposePolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ProposePolicyResponse__Output>): grpc.ClientUnaryCall;
  proposePolicy(argument: _lastmile_v1_ProposePolicyRequest, callback: grpc.requestCallback<_lastmile_v1_ProposePolicyResponse__Output>): grpc.ClientUnaryCall;
  
  RaiseMinDecryptVersion(argument: _lastmile_v1_RaiseMinDecryptVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RaiseMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  RaiseMinDecryptVersion(argument: _lastmile_v1_RaiseMinDecryptVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RaiseMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  RaiseMinDecryptVersion(argument: _lastmile_v1_RaiseMinDecryptVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RaiseMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  RaiseMinDecryptVersion(argument: _lastmile_v1_RaiseMinDecryptVersionRequest, callback: grpc.requestCallback<_lastmile_v1_RaiseMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  raiseMinDecryptVersion(argument: _lastmile_v1_RaiseMinDecryptVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RaiseMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  raiseMinDecryptVersion(argument: _lastmile_v1_RaiseMinDecryptVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RaiseMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  raiseMinDecryptVersion(argument: _lastmile_v1_RaiseMinDecryptVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RaiseMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  raiseMinDecryptVersion(argument: _lastmile_v1_RaiseMinDecryptVersionRequest, callback: grpc.requestCallback<_lastmile_v1_RaiseMinDecryptVersionResponse__Output>): grpc.ClientUnaryCall;
  
  ReadmitToken(argument: _lastmile_v1_ReadmitTokenRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReadmitTokenResponse__Output>): grpc.ClientUnaryCall;
  ReadmitToken(argument: _lastmile_v1_ReadmitTokenRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ReadmitTokenResponse__Output>): grpc.ClientUnaryCall;
  ReadmitToken(argument: _lastmile_v1_ReadmitTokenRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReadmitTokenResponse__Output>): grpc.ClientUnaryCall;
  ReadmitToken(argument: _lastmile_v1_ReadmitTokenRequest, callback: grpc.requestCallback<_lastmile_v1_ReadmitTokenResponse__Output>): grpc.ClientUnaryCall;
  readmitToken(argument: _lastmile_v1_ReadmitTokenRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReadmitTokenResponse__Output>): grpc.ClientUnaryCall;
  readmitToken(argument: _lastmile_v1_ReadmitTokenRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ReadmitTokenResponse__Output>): grpc.ClientUnaryCall;
  readmitToken(argument: _lastmile_v1_ReadmitTokenRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReadmitTokenResponse__Output>): grpc.ClientUnaryCall;
  readmitToken(argument: _lastmile_v1_ReadmitTokenRequest, callback: grpc.requestCallback<_lastmile_v1_ReadmitTokenResponse__Output>): grpc.ClientUnaryCall;
  
  RebuildAuditIndex(argument: _lastmile_v1_RebuildAuditIndexRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RebuildAuditIndexResponse__Output>): grpc.ClientUnaryCall;
  RebuildAuditIndex(argument: _lastmile_v1_RebuildAuditIndexRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RebuildAuditIndexResponse__Output>): grpc.ClientUnaryCall;
  RebuildAuditIndex(argument: _lastmile_v1_RebuildAuditIndexRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RebuildAuditIndexResponse__Output>): grpc.ClientUnaryCall;
  RebuildAuditIndex(argument: _lastmile_v1_RebuildAuditIndexRequest, callback: grpc.requestCallback<_lastmile_v1_RebuildAuditIndexResponse__Output>): grpc.ClientUnaryCall;
  rebuildAuditIndex(argument: _lastmile_v1_RebuildAuditIndexRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RebuildAuditIndexResponse__Output>): grpc.ClientUnaryCall;
  rebuildAuditIndex(argument: _lastmile_v1_RebuildAuditIndexRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RebuildAuditIndexResponse__Output>): grpc.ClientUnaryCall;
  rebuildAuditIndex(argument: _lastmile_v1_RebuildAuditIndexRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RebuildAuditIndexResponse__Output>): grpc.ClientUnaryCall;
  rebuildAuditIndex(argument: _lastmile_v1_RebuildAuditIndexRequest, callback: grpc.requestCallback<_lastmile_v1_RebuildAuditIndexResponse__Output>): grpc.ClientUnaryCall;
  
  RecordFinalLog(argument: _lastmile_v1_RecordFinalLogRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RecordFinalLogResponse__Output>): grpc.ClientUnaryCall;
  RecordFinalLog(argument: _lastmile_v1_RecordFinalLogRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RecordFinalLogResponse__Output>): grpc.ClientUnaryCall;
  RecordFinalLog(argument: _lastmile_v1_RecordFinalLogRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RecordFinalLogResponse__Output>): grpc.ClientUnaryCall;
  RecordFinalLog(argument: _lastmile_v1_RecordFinalLogRequest, callback: grpc.requestCallback<_lastmile_v1_RecordFinalLogResponse__Output>): grpc.ClientUnaryCall;
  recordFinalLog(argument: _lastmile_v1_RecordFinalLogRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RecordFinalLogResponse__Output>): grpc.ClientUnaryCall;
  recordFinalLog(argument: _lastmile_v1_RecordFinalLogRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RecordFinalLogResponse__Output>): grpc.ClientUnaryCall;
  recordFinalLog(argument: _lastmile_v1_RecordFinalLogRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RecordFinalLogResponse__Output>): grpc.ClientUnaryCall;
  recordFinalLog(argument: _lastmile_v1_RecordFinalLogRequest, callback: grpc.requestCallback<_lastmile_v1_RecordFinalLogResponse__Output>): grpc.ClientUnaryCall;
  
  ReleaseLogins(argument: _lastmile_v1_ReleaseLoginsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReleaseLoginsResponse__Output>): grpc.ClientUnaryCall;
  ReleaseLogins(argument: _lastmile_v1_ReleaseLoginsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ReleaseLoginsResponse__Output>): grpc.ClientUnaryCall;
  ReleaseLogins(argument: _lastmile_v1_ReleaseLoginsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReleaseLoginsResponse__Output>): grpc.ClientUnaryCall;
  ReleaseLogins(argument: _lastmile_v1_ReleaseLoginsRequest, callback: grpc.requestCallback<_lastmile_v1_ReleaseLoginsResponse__Output>): grpc.ClientUnaryCall;
  releaseLogins(argument: _lastmile_v1_ReleaseLoginsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReleaseLoginsResponse__Output>): grpc.ClientUnaryCall;
  releaseLogins(argument: _lastmile_v1_ReleaseLoginsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ReleaseLoginsResponse__Output>): grpc.ClientUnaryCall;
  releaseLogins(argument: _lastmile_v1_ReleaseLoginsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReleaseLoginsResponse__Output>): grpc.ClientUnaryCall;
  releaseLogins(argument: _lastmile_v1_ReleaseLoginsRequest, callback: grpc.requestCallback<_lastmile_v1_ReleaseLoginsResponse__Output>): grpc.ClientUnaryCall;
  
  ReloadConfiguration(argument: _lastmile_v1_ReloadConfigurationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReloadConfigurationResponse__Output>): grpc.ClientUnaryCall;
  ReloadConfiguration(argument: _lastmile_v1_ReloadConfigurationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ReloadConfigurationResponse__Output>): grpc.ClientUnaryCall;
  ReloadConfiguration(argument: _lastmile_v1_ReloadConfigurationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReloadConfigurationResponse__Output>): grpc.ClientUnaryCall;
  ReloadConfiguration(argument: _lastmile_v1_ReloadConfigurationRequest, callback: grpc.requestCallback<_lastmile_v1_ReloadConfigurationResponse__Output>): grpc.ClientUnaryCall;
  reloadConfiguration(argument: _lastmile_v1_ReloadConfigurationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReloadConfigurationResponse__Output>): grpc.ClientUnaryCall;
  reloadConfiguration(argument: _lastmile_v1_ReloadConfigurationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ReloadConfigurationResponse__Output>): grpc.ClientUnaryCall;
  reloadConfiguration(argument: _lastmile_v1_ReloadConfigurationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReloadConfigurationResponse__Output>): grpc.ClientUnaryCall;
  reloadConfiguration(argument: _lastmile_v1_ReloadConfigurationRequest, callback: grpc.requestCallback<_lastmile_v1_ReloadConfigurationResponse__Output>): grpc.ClientUnaryCall;
  
  ReloadPolicy(argument: _lastmile_v1_ReloadPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReloadPolicyResponse__Output>): grpc.ClientUnaryCall;
  ReloadPolicy(argument: _lastmile_v1_ReloadPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ReloadPolicyResponse__Output>): grpc.ClientUnaryCall;
  ReloadPolicy(argument: _lastmile_v1_ReloadPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReloadPolicyResponse__Output>): grpc.ClientUnaryCall;
  ReloadPolicy(argument: _lastmile_v1_ReloadPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_ReloadPolicyResponse__Output>): grpc.ClientUnaryCall;
  reloadPolicy(argument: _lastmile_v1_ReloadPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReloadPolicyResponse__Output>): grpc.ClientUnaryCall;
  reloadPolicy(argument: _lastmile_v1_ReloadPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ReloadPolicyResponse__Output>): grpc.ClientUnaryCall;
  reloadPolicy(argument: _lastmile_v1_ReloadPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReloadPolicyResponse__Output>): grpc.ClientUnaryCall;
  reloadPolicy(argument: _lastmile_v1_ReloadPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_ReloadPolicyResponse__Output>): grpc.ClientUnaryCall;
  
  RemoveClusterMember(argument: _lastmile_v1_RemoveClusterMemberRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RemoveClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  RemoveClusterMember(argument: _lastmile_v1_RemoveClusterMemberRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RemoveClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  RemoveClusterMember(argument: _lastmile_v1_RemoveClusterMemberRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RemoveClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  RemoveClusterMember(argument: _lastmile_v1_RemoveClusterMemberRequest, callback: grpc.requestCallback<_lastmile_v1_RemoveClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  removeClusterMember(argument: _lastmile_v1_RemoveClusterMemberRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RemoveClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  removeClusterMember(argument: _lastmile_v1_RemoveClusterMemberRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RemoveClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  removeClusterMember(argument: _lastmile_v1_RemoveClusterMemberRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RemoveClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  removeClusterMember(argument: _lastmile_v1_RemoveClusterMemberRequest, callback: grpc.requestCallback<_lastmile_v1_RemoveClusterMemberResponse__Output>): grpc.ClientUnaryCall;
  
  ReplenishKey(argument: _lastmile_v1_ReplenishKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReplenishKeyResponse__Output>): grpc.ClientUnaryCall;
  ReplenishKey(argument: _lastmile_v1_ReplenishKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ReplenishKeyResponse__Output>): grpc.ClientUnaryCall;
  ReplenishKey(argument: _lastmile_v1_ReplenishKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReplenishKeyResponse__Output>): grpc.ClientUnaryCall;
  ReplenishKey(argument: _lastmile_v1_ReplenishKeyRequest, callback: grpc.requestCallback<_lastmile_v1_ReplenishKeyResponse__Output>): grpc.ClientUnaryCall;
  replenishKey(argument: _lastmile_v1_ReplenishKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReplenishKeyResponse__Output>): grpc.ClientUnaryCall;
  replenishKey(argument: _lastmile_v1_ReplenishKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ReplenishKeyResponse__Output>): grpc.ClientUnaryCall;
  replenishKey(argument: _lastmile_v1_ReplenishKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ReplenishKeyResponse__Output>): grpc.ClientUnaryCall;
  replenishKey(argument: _lastmile_v1_ReplenishKeyRequest, callback: grpc.requestCallback<_lastmile_v1_ReplenishKeyResponse__Output>): grpc.ClientUnaryCall;
  
  ResumeKeyVersion(argument: _lastmile_v1_ResumeKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  ResumeKeyVersion(argument: _lastmile_v1_ResumeKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ResumeKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  ResumeKeyVersion(argument: _lastmile_v1_ResumeKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  ResumeKeyVersion(argument: _lastmile_v1_ResumeKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_ResumeKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  resumeKeyVersion(argument: _lastmile_v1_ResumeKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  resumeKeyVersion(argument: _lastmile_v1_ResumeKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ResumeKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  resumeKeyVersion(argument: _lastmile_v1_ResumeKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  resumeKeyVersion(argument: _lastmile_v1_ResumeKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_ResumeKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  
  ResumeRotation(argument: _lastmile_v1_ResumeRotationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationResponse__Output>): grpc.ClientUnaryCall;
  ResumeRotation(argument: _lastmile_v1_ResumeRotationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationResponse__Output>): grpc.ClientUnaryCall;
  ResumeRotation(argument: _lastmile_v1_ResumeRotationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationResponse__Output>): grpc.ClientUnaryCall;
  ResumeRotation(argument: _lastmile_v1_ResumeRotationRequest, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationResponse__Output>): grpc.ClientUnaryCall;
  resumeRotation(argument: _lastmile_v1_ResumeRotationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationResponse__Output>): grpc.ClientUnaryCall;
  resumeRotation(argument: _lastmile_v1_ResumeRotationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationResponse__Output>): grpc.ClientUnaryCall;
  resumeRotation(argument: _lastmile_v1_ResumeRotationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationResponse__Output>): grpc.ClientUnaryCall;
  resumeRotation(argument: _lastmile_v1_ResumeRotationRequest, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationResponse__Output>): grpc.ClientUnaryCall;
  
  ResumeRotationPlan(argument: _lastmile_v1_ResumeRotationPlanRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  ResumeRotationPlan(argument: _lastmile_v1_ResumeRotationPlanRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  ResumeRotationPlan(argument: _lastmile_v1_ResumeRotationPlanRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  ResumeRotationPlan(argument: _lastmile_v1_ResumeRotationPlanRequest, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  resumeRotationPlan(argument: _lastmile_v1_ResumeRotationPlanRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  resumeRotationPlan(argument: _lastmile_v1_ResumeRotationPlanRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  resumeRotationPlan(argument: _lastmile_v1_ResumeRotationPlanRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  resumeRotationPlan(argument: _lastmile_v1_ResumeRotationPlanRequest, callback: grpc.requestCallback<_lastmile_v1_ResumeRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  
  RetireKeyVersions(argument: _lastmile_v1_RetireKeyVersionsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RetireKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  RetireKeyVersions(argument: _lastmile_v1_RetireKeyVersionsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RetireKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  RetireKeyVersions(argument: _lastmile_v1_RetireKeyVersionsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RetireKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  RetireKeyVersions(argument: _lastmile_v1_RetireKeyVersionsRequest, callback: grpc.requestCallback<_lastmile_v1_RetireKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  retireKeyVersions(argument: _lastmile_v1_RetireKeyVersionsRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RetireKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  retireKeyVersions(argument: _lastmile_v1_RetireKeyVersionsRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RetireKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  retireKeyVersions(argument: _lastmile_v1_RetireKeyVersionsRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RetireKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  retireKeyVersions(argument: _lastmile_v1_RetireKeyVersionsRequest, callback: grpc.requestCallback<_lastmile_v1_RetireKeyVersionsResponse__Output>): grpc.ClientUnaryCall;
  
  RevokeCertificates(argument: _lastmile_v1_RevokeCertificatesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RevokeCertificatesResponse__Output>): grpc.ClientUnaryCall;
  RevokeCertificates(argument: _lastmile_v1_RevokeCertificatesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RevokeCertificatesResponse__Output>): grpc.ClientUnaryCall;
  RevokeCertificates(argument: _lastmile_v1_RevokeCertificatesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RevokeCertificatesResponse__Output>): grpc.ClientUnaryCall;
  RevokeCertificates(argument: _lastmile_v1_RevokeCertificatesRequest, callback: grpc.requestCallback<_lastmile_v1_RevokeCertificatesResponse__Output>): grpc.ClientUnaryCall;
  revokeCertificates(argument: _lastmile_v1_RevokeCertificatesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RevokeCertificatesResponse__Output>): grpc.ClientUnaryCall;
  revokeCertificates(argument: _lastmile_v1_RevokeCertificatesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RevokeCertificatesResponse__Output>): grpc.ClientUnaryCall;
  revokeCertificates(argument: _lastmile_v1_RevokeCertificatesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RevokeCertificatesResponse__Output>): grpc.ClientUnaryCall;
  revokeCertificates(argument: _lastmile_v1_RevokeCertificatesRequest, callback: grpc.requestCallback<_lastmile_v1_RevokeCertificatesResponse__Output>): grpc.ClientUnaryCall;
  
  RewriteJournal(argument: _lastmile_v1_RewriteJournalRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RewriteJournalResponse__Output>): grpc.ClientUnaryCall;
  RewriteJournal(argument: _lastmile_v1_RewriteJournalRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RewriteJournalResponse__Output>): grpc.ClientUnaryCall;
  RewriteJournal(argument: _lastmile_v1_RewriteJournalRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RewriteJournalResponse__Output>): grpc.ClientUnaryCall;
  RewriteJournal(argument: _lastmile_v1_RewriteJournalRequest, callback: grpc.requestCallback<_lastmile_v1_RewriteJournalResponse__Output>): grpc.ClientUnaryCall;
  rewriteJournal(argument: _lastmile_v1_RewriteJournalRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RewriteJournalResponse__Output>): grpc.ClientUnaryCall;
  rewriteJournal(argument: _lastmile_v1_RewriteJournalRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RewriteJournalResponse__Output>): grpc.ClientUnaryCall;
  rewriteJournal(argument: _lastmile_v1_RewriteJournalRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RewriteJournalResponse__Output>): grpc.ClientUnaryCall;
  rewriteJournal(argument: _lastmile_v1_RewriteJournalRequest, callback: grpc.requestCallback<_lastmile_v1_RewriteJournalResponse__Output>): grpc.ClientUnaryCall;
  
  RollBackBroker(argument: _lastmile_v1_RollBackBrokerRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RollBackBrokerResponse__Output>): grpc.ClientUnaryCall;
  RollBackBroker(argument: _lastmile_v1_RollBackBrokerRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RollBackBrokerResponse__Output>): grpc.ClientUnaryCall;
  RollBackBroker(argument: _lastmile_v1_RollBackBrokerRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RollBackBrokerResponse__Output>): grpc.ClientUnaryCall;
  RollBackBroker(argument: _lastmile_v1_RollBackBrokerRequest, callback: grpc.requestCallback<_lastmile_v1_RollBackBrokerResponse__Output>): grpc.ClientUnaryCall;
  rollBackBroker(argument: _lastmile_v1_RollBackBrokerRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RollBackBrokerResponse__Output>): grpc.ClientUnaryCall;
  rollBackBroker(argument: _lastmile_v1_RollBackBrokerRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RollBackBrokerResponse__Output>): grpc.ClientUnaryCall;
  rollBackBroker(argument: _lastmile_v1_RollBackBrokerRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RollBackBrokerResponse__Output>): grpc.ClientUnaryCall;
  rollBackBroker(argument: _lastmile_v1_RollBackBrokerRequest, callback: grpc.requestCallback<_lastmile_v1_RollBackBrokerResponse__Output>): grpc.ClientUnaryCall;
  
  RollBackRotation(argument: _lastmile_v1_RollBackRotationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RollBackRotationResponse__Output>): grpc.ClientUnaryCall;
  RollBackRotation(argument: _lastmile_v1_RollBackRotationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RollBackRotationResponse__Output>): grpc.ClientUnaryCall;
  RollBackRotation(argument: _lastmile_v1_RollBackRotationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RollBackRotationResponse__Output>): grpc.ClientUnaryCall;
  RollBackRotation(argument: _lastmile_v1_RollBackRotationRequest, callback: grpc.requestCallback<_lastmile_v1_RollBackRotationResponse__Output>): grpc.ClientUnaryCall;
  rollBackRotation(argument: _lastmile_v1_RollBackRotationRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RollBackRotationResponse__Output>): grpc.ClientUnaryCall;
  rollBackRotation(argument: _lastmile_v1_RollBackRotationRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RollBackRotationResponse__Output>): grpc.ClientUnaryCall;
  rollBackRotation(argument: _lastmile_v1_RollBackRotationRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RollBackRotationResponse__Output>): grpc.ClientUnaryCall;
  rollBackRotation(argument: _lastmile_v1_RollBackRotationRequest, callback: grpc.requestCallback<_lastmile_v1_RollBackRotationResponse__Output>): grpc.ClientUnaryCall;
  
  RotateKey(argument: _lastmile_v1_RotateKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RotateKeyResponse__Output>): grpc.ClientUnaryCall;
  RotateKey(argument: _lastmile_v1_RotateKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RotateKeyResponse__Output>): grpc.ClientUnaryCall;
  RotateKey(argument: _lastmile_v1_RotateKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RotateKeyResponse__Output>): grpc.ClientUnaryCall;
  RotateKey(argument: _lastmile_v1_RotateKeyRequest, callback: grpc.requestCallback<_lastmile_v1_RotateKeyResponse__Output>): grpc.ClientUnaryCall;
  rotateKey(argument: _lastmile_v1_RotateKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RotateKeyResponse__Output>): grpc.ClientUnaryCall;
  rotateKey(argument: _lastmile_v1_RotateKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RotateKeyResponse__Output>): grpc.ClientUnaryCall;
  rotateKey(argument: _lastmile_v1_RotateKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RotateKeyResponse__Output>): grpc.ClientUnaryCall;
  rotateKey(argument: _lastmile_v1_RotateKeyRequest, callback: grpc.requestCallback<_lastmile_v1_RotateKeyResponse__Output>): grpc.ClientUnaryCall;
  
  RotateLogKey(argument: _lastmile_v1_RotateLogKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RotateLogKeyResponse__Output>): grpc.ClientUnaryCall;
  RotateLogKey(argument: _lastmile_v1_RotateLogKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RotateLogKeyResponse__Output>): grpc.ClientUnaryCall;
  RotateLogKey(argument: _lastmile_v1_RotateLogKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RotateLogKeyResponse__Output>): grpc.ClientUnaryCall;
  RotateLogKey(argument: _lastmile_v1_RotateLogKeyRequest, callback: grpc.requestCallback<_lastmile_v1_RotateLogKeyResponse__Output>): grpc.ClientUnaryCall;
  rotateLogKey(argument: _lastmile_v1_RotateLogKeyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RotateLogKeyResponse__Output>): grpc.ClientUnaryCall;
  rotateLogKey(argument: _lastmile_v1_RotateLogKeyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RotateLogKeyResponse__Output>): grpc.ClientUnaryCall;
  rotateLogKey(argument: _lastmile_v1_RotateLogKeyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RotateLogKeyResponse__Output>): grpc.ClientUnaryCall;
  rotateLogKey(argument: _lastmile_v1_RotateLogKeyRequest, callback: grpc.requestCallback<_lastmile_v1_RotateLogKeyResponse__Output>): grpc.ClientUnaryCall;
  
  SetTenantPolicy(argument: _lastmile_v1_SetTenantPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  SetTenantPolicy(argument: _lastmile_v1_SetTenantPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_SetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  SetTenantPolicy(argument: _lastmile_v1_SetTenantPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  SetTenantPolicy(argument: _lastmile_v1_SetTenantPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_SetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  setTenantPolicy(argument: _lastmile_v1_SetTenantPolicyRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  setTenantPolicy(argument: _lastmile_v1_SetTenantPolicyRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_SetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  setTenantPolicy(argument: _lastmile_v1_SetTenantPolicyRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  setTenantPolicy(argument: _lastmile_v1_SetTenantPolicyRequest, callback: grpc.requestCallback<_lastmile_v1_SetTenantPolicyResponse__Output>): grpc.ClientUnaryCall;
  
  SnapshotState(argument: _lastmile_v1_SnapshotStateRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SnapshotStateResponse__Output>): grpc.ClientUnaryCall;
  SnapshotState(argument: _lastmile_v1_SnapshotStateRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_SnapshotStateResponse__Output>): grpc.ClientUnaryCall;
  SnapshotState(argument: _lastmile_v1_SnapshotStateRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SnapshotStateResponse__Output>): grpc.ClientUnaryCall;
  SnapshotState(argument: _lastmile_v1_SnapshotStateRequest, callback: grpc.requestCallback<_lastmile_v1_SnapshotStateResponse__Output>): grpc.ClientUnaryCall;
  snapshotState(argument: _lastmile_v1_SnapshotStateRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SnapshotStateResponse__Output>): grpc.ClientUnaryCall;
  snapshotState(argument: _lastmile_v1_SnapshotStateRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_SnapshotStateResponse__Output>): grpc.ClientUnaryCall;
  snapshotState(argument: _lastmile_v1_SnapshotStateRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SnapshotStateResponse__Output>): grpc.ClientUnaryCall;
  snapshotState(argument: _lastmile_v1_SnapshotStateRequest, callback: grpc.requestCallback<_lastmile_v1_SnapshotStateResponse__Output>): grpc.ClientUnaryCall;
  
  StartRotationPlan(argument: _lastmile_v1_StartRotationPlanRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_StartRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  StartRotationPlan(argument: _lastmile_v1_StartRotationPlanRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_StartRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  StartRotationPlan(argument: _lastmile_v1_StartRotationPlanRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_StartRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  StartRotationPlan(argument: _lastmile_v1_StartRotationPlanRequest, callback: grpc.requestCallback<_lastmile_v1_StartRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  startRotationPlan(argument: _lastmile_v1_StartRotationPlanRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_StartRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  startRotationPlan(argument: _lastmile_v1_StartRotationPlanRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_StartRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  startRotationPlan(argument: _lastmile_v1_StartRotationPlanRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_StartRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  startRotationPlan(argument: _lastmile_v1_StartRotationPlanRequest, callback: grpc.requestCallback<_lastmile_v1_StartRotationPlanResponse__Output>): grpc.ClientUnaryCall;
  
  SuspendKeyVersion(argument: _lastmile_v1_SuspendKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SuspendKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  SuspendKeyVersion(argument: _lastmile_v1_SuspendKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_SuspendKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  SuspendKeyVersion(argument: _lastmile_v1_SuspendKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SuspendKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  SuspendKeyVersion(argument: _lastmile_v1_SuspendKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_SuspendKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  suspendKeyVersion(argument: _lastmile_v1_SuspendKeyVersionRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SuspendKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  suspendKeyVersion(argument: _lastmile_v1_SuspendKeyVersionRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_SuspendKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  suspendKeyVersion(argument: _lastmile_v1_SuspendKeyVersionRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SuspendKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  suspendKeyVersion(argument: _lastmile_v1_SuspendKeyVersionRequest, callback: grpc.requestCallback<_lastmile_v1_SuspendKeyVersionResponse__Output>): grpc.ClientUnaryCall;
  
  SwapModule(argument: _lastmile_v1_SwapModuleRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SwapModuleResponse__Output>): grpc.ClientUnaryCall;
  SwapModule(argument: _lastmile_v1_SwapModuleRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_SwapModuleResponse__Output>): grpc.ClientUnaryCall;
  SwapModule(argument: _lastmile_v1_SwapModuleRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SwapModuleResponse__Output>): grpc.ClientUnaryCall;
  SwapModule(argument: _lastmile_v1_SwapModuleRequest, callback: grpc.requestCallback<_lastmile_v1_SwapModuleResponse__Output>): grpc.ClientUnaryCall;
  swapModule(argument: _lastmile_v1_SwapModuleRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SwapModuleResponse__Output>): grpc.ClientUnaryCall;
  swapModule(argument: _lastmile_v1_SwapModuleRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_SwapModuleResponse__Output>): grpc.ClientUnaryCall;
  swapModule(argument: _lastmile_v1_SwapModuleRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_SwapModuleResponse__Output>): grpc.ClientUnaryCall;
  swapModule(argument: _lastmile_v1_SwapModuleRequest, callback: grpc.requestCallback<_lastmile_v1_SwapModuleResponse__Output>): grpc.ClientUnaryCall;
  
  TakeOffReplicas(argument: _lastmile_v1_TakeOffReplicasRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_TakeOffReplicasResponse__Output>): grpc.ClientUnaryCall;
  TakeOffReplicas(argument: _lastmile_v1_TakeOffReplicasRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_TakeOffReplicasResponse__Output>): grpc.ClientUnaryCall;
  TakeOffReplicas(argument: _lastmile_v1_TakeOffReplicasRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_TakeOffReplicasResponse__Output>): grpc.ClientUnaryCall;
  TakeOffReplicas(argument: _lastmile_v1_TakeOffReplicasRequest, callback: grpc.requestCallback<_lastmile_v1_TakeOffReplicasResponse__Output>): grpc.ClientUnaryCall;
  takeOffReplicas(argument: _lastmile_v1_TakeOffReplicasRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_TakeOffReplicasResponse__Output>): grpc.ClientUnaryCall;
  takeOffReplicas(argument: _lastmile_v1_TakeOffReplicasRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_TakeOffReplicasResponse__Output>): grpc.ClientUnaryCall;
  takeOffReplicas(argument: _lastmile_v1_TakeOffReplicasRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_TakeOffReplicasResponse__Output>): grpc.ClientUnaryCall;
  takeOffReplicas(argument: _lastmile_v1_TakeOffReplicasRequest, callback: grpc.requestCallback<_lastmile_v1_TakeOffReplicasResponse__Output>): grpc.ClientUnaryCall;
  
  UnblockToken(argument: _lastmile_v1_UnblockTokenRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UnblockTokenResponse__Output>): grpc.ClientUnaryCall;
  UnblockToken(argument: _lastmile_v1_UnblockTokenRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_UnblockTokenResponse__Output>): grpc.ClientUnaryCall;
  UnblockToken(argument: _lastmile_v1_UnblockTokenRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UnblockTokenResponse__Output>): grpc.ClientUnaryCall;
  UnblockToken(argument: _lastmile_v1_UnblockTokenRequest, callback: grpc.requestCallback<_lastmile_v1_UnblockTokenResponse__Output>): grpc.ClientUnaryCall;
  unblockToken(argument: _lastmile_v1_UnblockTokenRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UnblockTokenResponse__Output>): grpc.ClientUnaryCall;
  unblockToken(argument: _lastmile_v1_UnblockTokenRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_UnblockTokenResponse__Output>): grpc.ClientUnaryCall;
  unblockToken(argument: _lastmile_v1_UnblockTokenRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UnblockTokenResponse__Output>): grpc.ClientUnaryCall;
  unblockToken(argument: _lastmile_v1_UnblockTokenRequest, callback: grpc.requestCallback<_lastmile_v1_UnblockTokenResponse__Output>): grpc.ClientUnaryCall;
  
  UndrainToken(argument: _lastmile_v1_UndrainTokenRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UndrainTokenResponse__Output>): grpc.ClientUnaryCall;
  UndrainToken(argument: _lastmile_v1_UndrainTokenRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_UndrainTokenResponse__Output>): grpc.ClientUnaryCall;
  UndrainToken(argument: _lastmile_v1_UndrainTokenRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UndrainTokenResponse__Output>): grpc.ClientUnaryCall;
  UndrainToken(argument: _lastmile_v1_UndrainTokenRequest, callback: grpc.requestCallback<_lastmile_v1_UndrainTokenResponse__Output>): grpc.ClientUnaryCall;
  undrainToken(argument: _lastmile_v1_UndrainTokenRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UndrainTokenResponse__Output>): grpc.ClientUnaryCall;
  undrainToken(argument: _lastmile_v1_UndrainTokenRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_UndrainTokenResponse__Output>): grpc.ClientUnaryCall;
  undrainToken(argument: _lastmile_v1_UndrainTokenRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UndrainTokenResponse__Output>): grpc.ClientUnaryCall;
  undrainToken(argument: _lastmile_v1_UndrainTokenRequest, callback: grpc.requestCallback<_lastmile_v1_UndrainTokenResponse__Output>): grpc.ClientUnaryCall;
  
  Unfreeze(argument: _lastmile_v1_UnfreezeRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UnfreezeResponse__Output>): grpc.ClientUnaryCall;
  Unfreeze(argument: _lastmile_v1_UnfreezeRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_UnfreezeResponse__Output>): grpc.ClientUnaryCall;
  Unfreeze(argument: _lastmile_v1_UnfreezeRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UnfreezeResponse__Output>): grpc.ClientUnaryCall;
  Unfreeze(argument: _lastmile_v1_UnfreezeRequest, callback: grpc.requestCallback<_lastmile_v1_UnfreezeResponse__Output>): grpc.ClientUnaryCall;
  unfreeze(argument: _lastmile_v1_UnfreezeRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UnfreezeResponse__Output>): grpc.ClientUnaryCall;
  unfreeze(argument: _lastmile_v1_UnfreezeRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_UnfreezeResponse__Output>): grpc.ClientUnaryCall;
  unfreeze(argument: _lastmile_v1_UnfreezeRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UnfreezeResponse__Output>): grpc.ClientUnaryCall;
  unfreeze(argument: _lastmile_v1_UnfreezeRequest, callback: grpc.requestCallback<_lastmile_v1_UnfreezeResponse__Output>): grpc.ClientUnaryCall;
  
  UpgradeBroker(argument: _lastmile_v1_UpgradeBrokerRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UpgradeBrokerResponse__Output>): grpc.ClientUnaryCall;
  UpgradeBroker(argument: _lastmile_v1_UpgradeBrokerRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_UpgradeBrokerResponse__Output>): grpc.ClientUnaryCall;
  UpgradeBroker(argument: _lastmile_v1_UpgradeBrokerRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UpgradeBrokerResponse__Output>): grpc.ClientUnaryCall;
  UpgradeBroker(argument: _lastmile_v1_UpgradeBrokerRequest, callback: grpc.requestCallback<_lastmile_v1_UpgradeBrokerResponse__Output>): grpc.ClientUnaryCall;
  upgradeBroker(argument: _lastmile_v1_UpgradeBrokerRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UpgradeBrokerResponse__Output>): grpc.ClientUnaryCall;
  upgradeBroker(argument: _lastmile_v1_UpgradeBrokerRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_UpgradeBrokerResponse__Output>): grpc.ClientUnaryCall;
  upgradeBroker(argument: _lastmile_v1_UpgradeBrokerRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_UpgradeBrokerResponse__Output>): grpc.ClientUnaryCall;
  upgradeBroker(argument: _lastmile_v1_UpgradeBrokerRequest, callback: grpc.requestCallback<_lastmile_v1_UpgradeBrokerResponse__Output>): grpc.ClientUnaryCall;
  
}

export interface AdminHandlers extends grpc.UntypedServiceImplementation {
  AbortPolicyStage: grpc.handleUnaryCall<_lastmile_v1_AbortPolicyStageRequest__Output, _lastmile_v1_AbortPolicyStageResponse>;
  
  AcceptClock: grpc.handleUnaryCall<_lastmile_v1_AcceptClockRequest__Output, _lastmile_v1_AcceptClockResponse>;
  
  AcceptGap: grpc.handleUnaryCall<_lastmile_v1_AcceptGapRequest__Output, _lastmile_v1_AcceptGapResponse>;
  
  AcceptToken: grpc.handleUnaryCall<_lastmile_v1_AcceptTokenRequest__Output, _lastmile_v1_AcceptTokenResponse>;
  
  AcknowledgeAnomalies: grpc.handleUnaryCall<_lastmile_v1_AcknowledgeAnomaliesRequest__Output, _lastmile_v1_AcknowledgeAnomaliesResponse>;
  
  AcknowledgeFindings: grpc.handleUnaryCall<_lastmile_v1_AcknowledgeFindingsRequest__Output, _lastmile_v1_AcknowledgeFindingsResponse>;
  
  ActivateKeyVersion: grpc.handleUnaryCall<_lastmile_v1_ActivateKeyVersionRequest__Output, _lastmile_v1_ActivateKeyVersionResponse>;
  
  ActivatePolicy: grpc.handleUnaryCall<_lastmile_v1_ActivatePolicyRequest__Output, _lastmile_v1_ActivatePolicyResponse>;
  
  AddClusterMember: grpc.handleUnaryCall<_lastmile_v1_AddClusterMemberRequest__Output, _lastmile_v1_AddClusterMemberResponse>;
  
  AdoptUnknownVersions: grpc.handleUnaryCall<_lastmile_v1_AdoptUnknownVersionsRequest__Output, _lastmile_v1_AdoptUnknownVersionsResponse>;
  
  BindKeyVersion: grpc.handleUnaryCall<_lastmile_v1_BindKeyVersionRequest__Output, _lastmile_v1_BindKeyVersionResponse>;
  
  CancelRotationPlan: grpc.handleUnaryCall<_lastmile_v1_CancelRotationPlanRequest__Output, _lastmile_v1_CancelRotationPlanResponse>;
  
  ChangePin: grpc.handleUnaryCall<_lastmile_v1_ChangePinRequest__Output, _lastmile_v1_ChangePinResponse>;
  
  CheckPolicy: grpc.handleUnaryCall<_lastmile_v1_CheckPolicyRequest__Output, _lastmile_v1_CheckPolicyResponse>;
  
  CompromiseKeyVersion: grpc.handleUnaryCall<_lastmile_v1_CompromiseKeyVersionRequest__Output, _lastmile_v1_CompromiseKeyVersionResponse>;
  
  ConfirmRotation: grpc.handleUnaryCall<_lastmile_v1_ConfirmRotationRequest__Output, _lastmile_v1_ConfirmRotationResponse>;
  
  CreateCsr: grpc.handleUnaryCall<_lastmile_v1_CreateCsrRequest__Output, _lastmile_v1_CreateCsrResponse>;
  
  CreateKey: grpc.handleUnaryCall<_lastmile_v1_CreateKeyRequest__Output, _lastmile_v1_CreateKeyResponse>;
  
  DeactivateKeyVersion: grpc.handleUnaryCall<_lastmile_v1_DeactivateKeyVersionRequest__Output, _lastmile_v1_DeactivateKeyVersionResponse>;
  
  DeclarePinChange: grpc.handleUnaryCall<_lastmile_v1_DeclarePinChangeRequest__Output, _lastmile_v1_DeclarePinChangeResponse>;
  
  DestroyKeyVersion: grpc.handleUnaryCall<_lastmile_v1_DestroyKeyVersionRequest__Output, _lastmile_v1_DestroyKeyVersionResponse>;
  
  DiffConfiguration: grpc.handleUnaryCall<_lastmile_v1_DiffConfigurationRequest__Output, _lastmile_v1_DiffConfigurationResponse>;
  
  DismissCertificates: grpc.handleUnaryCall<_lastmile_v1_DismissCertificatesRequest__Output, _lastmile_v1_DismissCertificatesResponse>;
  
  DismissUnknownVersions: grpc.handleUnaryCall<_lastmile_v1_DismissUnknownVersionsRequest__Output, _lastmile_v1_DismissUnknownVersionsResponse>;
  
  DrainBroker: grpc.handleUnaryCall<_lastmile_v1_DrainBrokerRequest__Output, _lastmile_v1_DrainBrokerResponse>;
  
  DrainToken: grpc.handleUnaryCall<_lastmile_v1_DrainTokenRequest__Output, _lastmile_v1_DrainTokenResponse>;
  
  ExpectFindings: grpc.handleUnaryCall<_lastmile_v1_ExpectFindingsRequest__Output, _lastmile_v1_ExpectFindingsResponse>;
  
  ExplainPolicy: grpc.handleUnaryCall<_lastmile_v1_ExplainPolicyRequest__Output, _lastmile_v1_ExplainPolicyResponse>;
  
  Freeze: grpc.handleUnaryCall<_lastmile_v1_FreezeRequest__Output, _lastmile_v1_FreezeResponse>;
  
  GetKey: grpc.handleUnaryCall<_lastmile_v1_GetKeyRequest__Output, _lastmile_v1_GetKeyResponse>;
  
  GetOutstanding: grpc.handleUnaryCall<_lastmile_v1_GetOutstandingRequest__Output, _lastmile_v1_GetOutstandingResponse>;
  
  GetPolicy: grpc.handleUnaryCall<_lastmile_v1_GetPolicyRequest__Output, _lastmile_v1_GetPolicyResponse>;
  
  GetPolicyStage: grpc.handleUnaryCall<_lastmile_v1_GetPolicyStageRequest__Output, _lastmile_v1_GetPolicyStageResponse>;
  
  GetReadmission: grpc.handleUnaryCall<_lastmile_v1_GetReadmissionRequest__Output, _lastmile_v1_GetReadmissionResponse>;
  
  GetStatus: grpc.handleUnaryCall<_lastmile_v1_GetStatusRequest__Output, _lastmile_v1_GetStatusResponse>;
  
  GetTenantPolicy: grpc.handleUnaryCall<_lastmile_v1_GetTenantPolicyRequest__Output, _lastmile_v1_GetTenantPolicyResponse>;
  
  GetUpgrade: grpc.handleUnaryCall<_lastmile_v1_GetUpgradeRequest__Output, _lastmile_v1_GetUpgradeResponse>;
  
  GoOnWithout: grpc.handleUnaryCall<_lastmile_v1_GoOnWithoutRequest__Output, _lastmile_v1_GoOnWithoutResponse>;
  
  HoldLogins: grpc.handleUnaryCall<_lastmile_v1_HoldLoginsRequest__Output, _lastmile_v1_HoldLoginsResponse>;
  
  ImportKey: grpc.handleUnaryCall<_lastmile_v1_ImportKeyRequest__Output, _lastmile_v1_ImportKeyResponse>;
  
  ListBudgets: grpc.handleUnaryCall<_lastmile_v1_ListBudgetsRequest__Output, _lastmile_v1_ListBudgetsResponse>;
  
  ListCertificates: grpc.handleUnaryCall<_lastmile_v1_ListCertificatesRequest__Output, _lastmile_v1_ListCertificatesResponse>;
  
  ListFormerMembers: grpc.handleUnaryCall<_lastmile_v1_ListFormerMembersRequest__Output, _lastmile_v1_ListFormerMembersResponse>;
  
  ListFreezes: grpc.handleUnaryCall<_lastmile_v1_ListFreezesRequest__Output, _lastmile_v1_ListFreezesResponse>;
  
  ListKeyConsumers: grpc.handleUnaryCall<_lastmile_v1_ListKeyConsumersRequest__Output, _lastmile_v1_ListKeyConsumersResponse>;
  
  ListKeyVersions: grpc.handleUnaryCall<_lastmile_v1_ListKeyVersionsRequest__Output, _lastmile_v1_ListKeyVersionsResponse>;
  
  ListOwners: grpc.handleUnaryCall<_lastmile_v1_ListOwnersRequest__Output, _lastmile_v1_ListOwnersResponse>;
  
  ListPolicies: grpc.handleUnaryCall<_lastmile_v1_ListPoliciesRequest__Output, _lastmile_v1_ListPoliciesResponse>;
  
  ListRotationPlans: grpc.handleUnaryCall<_lastmile_v1_ListRotationPlansRequest__Output, _lastmile_v1_ListRotationPlansResponse>;
  
  ListRotations: grpc.handleUnaryCall<_lastmile_v1_ListRotationsRequest__Output, _lastmile_v1_ListRotationsResponse>;
  
  ListTokenChanges: grpc.handleUnaryCall<_lastmile_v1_ListTokenChangesRequest__Output, _lastmile_v1_ListTokenChangesResponse>;
  
  ListTokenObjects: grpc.handleUnaryCall<_lastmile_v1_ListTokenObjectsRequest__Output, _lastmile_v1_ListTokenObjectsResponse>;
  
  ListTokens: grpc.handleUnaryCall<_lastmile_v1_ListTokensRequest__Output, _lastmile_v1_ListTokensResponse>;
  
  ListUnknownVersions: grpc.handleUnaryCall<_lastmile_v1_ListUnknownVersionsRequest__Output, _lastmile_v1_ListUnknownVersionsResponse>;
  
  LowerMinDecryptVersion: grpc.handleUnaryCall<_lastmile_v1_LowerMinDecryptVersionRequest__Output, _lastmile_v1_LowerMinDecryptVersionResponse>;
  
  PauseRotation: grpc.handleUnaryCall<_lastmile_v1_PauseRotationRequest__Output, _lastmile_v1_PauseRotationResponse>;
  
  PauseRotationPlan: grpc.handleUnaryCall<_lastmile_v1_PauseRotationPlanRequest__Output, _lastmile_v1_PauseRotationPlanResponse>;
  
  PlanRotations: grpc.handleUnaryCall<_lastmile_v1_PlanRotationsRequest__Output, _lastmile_v1_PlanRotationsResponse>;
  
  PrepareKeyVersion: grpc.handleUnaryCall<_lastmile_v1_PrepareKeyVersionRequest__Output, _lastmile_v1_PrepareKeyVersionResponse>;
  
  ProposePolicy: grpc.handleUnaryCall<_lastmile_v1_ProposePolicyRequest__Output, _lastmile_v1_ProposePolicyResponse>;
  
  RaiseMinDecryptVersion: grpc.handleUnaryCall<_lastmile_v1_RaiseMinDecryptVersionRequest__Output, _lastmile_v1_RaiseMinDecryptVersionResponse>;
  
  ReadmitToken: grpc.handleUnaryCall<_lastmile_v1_ReadmitTokenRequest__Output, _lastmile_v1_ReadmitTokenResponse>;
  
  RebuildAuditIndex: grpc.handleUnaryCall<_lastmile_v1_RebuildAuditIndexRequest__Output, _lastmile_v1_RebuildAuditIndexResponse>;
  
  RecordFinalLog: grpc.handleUnaryCall<_lastmile_v1_RecordFinalLogRequest__Output, _lastmile_v1_RecordFinalLogResponse>;
  
  ReleaseLogins: grpc.handleUnaryCall<_lastmile_v1_ReleaseLoginsRequest__Output, _lastmile_v1_ReleaseLoginsResponse>;
  
  ReloadConfiguration: grpc.handleUnaryCall<_lastmile_v1_ReloadConfigurationRequest__Output, _lastmile_v1_ReloadConfigurationResponse>;
  
  ReloadPolicy: grpc.handleUnaryCall<_lastmile_v1_ReloadPolicyRequest__Output, _lastmile_v1_ReloadPolicyResponse>;
  
  RemoveClusterMember: grpc.handleUnaryCall<_lastmile_v1_RemoveClusterMemberRequest__Output, _lastmile_v1_RemoveClusterMemberResponse>;
  
  ReplenishKey: grpc.handleUnaryCall<_lastmile_v1_ReplenishKeyRequest__Output, _lastmile_v1_ReplenishKeyResponse>;
  
  ResumeKeyVersion: grpc.handleUnaryCall<_lastmile_v1_ResumeKeyVersionRequest__Output, _lastmile_v1_ResumeKeyVersionResponse>;
  
  ResumeRotation: grpc.handleUnaryCall<_lastmile_v1_ResumeRotationRequest__Output, _lastmile_v1_ResumeRotationResponse>;
  
  ResumeRotationPlan: grpc.handleUnaryCall<_lastmile_v1_ResumeRotationPlanRequest__Output, _lastmile_v1_ResumeRotationPlanResponse>;
  
  RetireKeyVersions: grpc.handleUnaryCall<_lastmile_v1_RetireKeyVersionsRequest__Output, _lastmile_v1_RetireKeyVersionsResponse>;
  
  RevokeCertificates: grpc.handleUnaryCall<_lastmile_v1_RevokeCertificatesRequest__Output, _lastmile_v1_RevokeCertificatesResponse>;
  
  RewriteJournal: grpc.handleUnaryCall<_lastmile_v1_RewriteJournalRequest__Output, _lastmile_v1_RewriteJournalResponse>;
  
  RollBackBroker: grpc.handleUnaryCall<_lastmile_v1_RollBackBrokerRequest__Output, _lastmile_v1_RollBackBrokerResponse>;
  
  RollBackRotation: grpc.handleUnaryCall<_lastmile_v1_RollBackRotationRequest__Output, _lastmile_v1_RollBackRotationResponse>;
  
  RotateKey: grpc.handleUnaryCall<_lastmile_v1_RotateKeyRequest__Output, _lastmile_v1_RotateKeyResponse>;
  
  RotateLogKey: grpc.handleUnaryCall<_lastmile_v1_RotateLogKeyRequest__Output, _lastmile_v1_RotateLogKeyResponse>;
  
  SetTenantPolicy: grpc.handleUnaryCall<_lastmile_v1_SetTenantPolicyRequest__Output, _lastmile_v1_SetTenantPolicyResponse>;
  
  SnapshotState: grpc.handleUnaryCall<_lastmile_v1_SnapshotStateRequest__Output, _lastmile_v1_SnapshotStateResponse>;
  
  StartRotationPlan: grpc.handleUnaryCall<_lastmile_v1_StartRotationPlanRequest__Output, _lastmile_v1_StartRotationPlanResponse>;
  
  SuspendKeyVersion: grpc.handleUnaryCall<_lastmile_v1_SuspendKeyVersionRequest__Output, _lastmile_v1_SuspendKeyVersionResponse>;
  
  SwapModule: grpc.handleUnaryCall<_lastmile_v1_SwapModuleRequest__Output, _lastmile_v1_SwapModuleResponse>;
  
  TakeOffReplicas: grpc.handleUnaryCall<_lastmile_v1_TakeOffReplicasRequest__Output, _lastmile_v1_TakeOffReplicasResponse>;
  
  UnblockToken: grpc.handleUnaryCall<_lastmile_v1_UnblockTokenRequest__Output, _lastmile_v1_UnblockTokenResponse>;
  
  UndrainToken: grpc.handleUnaryCall<_lastmile_v1_UndrainTokenRequest__Output, _lastmile_v1_UndrainTokenResponse>;
  
  Unfreeze: grpc.handleUnaryCall<_lastmile_v1_UnfreezeRequest__Output, _lastmile_v1_UnfreezeResponse>;
  
  UpgradeBroker: grpc.handleUnaryCall<_lastmile_v1_UpgradeBrokerRequest__Output, _lastmile_v1_UpgradeBrokerResponse>;
  
}

export interface AdminDefinition extends grpc.ServiceDefinition {
  AbortPolicyStage: MethodDefinition<_lastmile_v1_AbortPolicyStageRequest, _lastmile_v1_AbortPolicyStageResponse, _lastmile_v1_AbortPolicyStageRequest__Output, _lastmile_v1_AbortPolicyStageResponse__Output>
  AcceptClock: MethodDefinition<_lastmile_v1_AcceptClockRequest, _lastmile_v1_AcceptClockResponse, _lastmile_v1_AcceptClockRequest__Output, _lastmile_v1_AcceptClockResponse__Output>
  AcceptGap: MethodDefinition<_lastmile_v1_AcceptGapRequest, _lastmile_v1_AcceptGapResponse, _lastmile_v1_AcceptGapRequest__Output, _lastmile_v1_AcceptGapResponse__Output>
  AcceptToken: MethodDefinition<_lastmile_v1_AcceptTokenRequest, _lastmile_v1_AcceptTokenResponse, _lastmile_v1_AcceptTokenRequest__Output, _lastmile_v1_AcceptTokenResponse__Output>
  AcknowledgeAnomalies: MethodDefinition<_lastmile_v1_AcknowledgeAnomaliesRequest, _lastmile_v1_AcknowledgeAnomaliesResponse, _lastmile_v1_AcknowledgeAnomaliesRequest__Output, _lastmile_v1_AcknowledgeAnomaliesResponse__Output>
  AcknowledgeFindings: MethodDefinition<_lastmile_v1_AcknowledgeFindingsRequest, _lastmile_v1_AcknowledgeFindingsResponse, _lastmile_v1_AcknowledgeFindingsRequest__Output, _lastmile_v1_AcknowledgeFindingsResponse__Output>
  ActivateKeyVersion: MethodDefinition<_lastmile_v1_ActivateKeyVersionRequest, _lastmile_v1_ActivateKeyVersionResponse, _lastmile_v1_ActivateKeyVersionRequest__Output, _lastmile_v1_ActivateKeyVersionResponse__Output>
  ActivatePolicy: MethodDefinition<_lastmile_v1_ActivatePolicyRequest, _lastmile_v1_ActivatePolicyResponse, _lastmile_v1_ActivatePolicyRequest__Output, _lastmile_v1_ActivatePolicyResponse__Output>
  AddClusterMember: MethodDefinition<_lastmile_v1_AddClusterMemberRequest, _lastmile_v1_AddClusterMemberResponse, _lastmile_v1_AddClusterMemberRequest__Output, _lastmile_v1_AddClusterMemberResponse__Output>
  AdoptUnknownVersions: MethodDefinition<_lastmile_v1_AdoptUnknownVersionsRequest, _lastmile_v1_AdoptUnknownVersionsResponse, _lastmile_v1_AdoptUnknownVersionsRequest__Output, _lastmile_v1_AdoptUnknownVersionsResponse__Output>
  BindKeyVersion: MethodDefinition<_lastmile_v1_BindKeyVersionRequest, _lastmile_v1_BindKeyVersionResponse, _lastmile_v1_BindKeyVersionRequest__Output, _lastmile_v1_BindKeyVersionResponse__Output>
  CancelRotationPlan: MethodDefinition<_lastmile_v1_CancelRotationPlanRequest, _lastmile_v1_CancelRotationPlanResponse, _lastmile_v1_CancelRotationPlanRequest__Output, _lastmile_v1_CancelRotationPlanResponse__Output>
  ChangePin: MethodDefinition<_lastmile_v1_ChangePinRequest, _lastmile_v1_ChangePinResponse, _lastmile_v1_ChangePinRequest__Output, _lastmile_v1_ChangePinResponse__Output>
  CheckPolicy: MethodDefinition<_lastmile_v1_CheckPolicyRequest, _lastmile_v1_CheckPolicyResponse, _lastmile_v1_CheckPolicyRequest__Output, _lastmile_v1_CheckPolicyResponse__Output>
  CompromiseKeyVersion: MethodDefinition<_lastmile_v1_CompromiseKeyVersionRequest, _lastmile_v1_CompromiseKeyVersionResponse, _lastmile_v1_CompromiseKeyVersionRequest__Output, _lastmile_v1_CompromiseKeyVersionResponse__Output>
  ConfirmRotation: MethodDefinition<_lastmile_v1_ConfirmRotationRequest, _lastmile_v1_ConfirmRotationResponse, _lastmile_v1_ConfirmRotationRequest__Output, _lastmile_v1_ConfirmRotationResponse__Output>
  CreateCsr: MethodDefinition<_lastmile_v1_CreateCsrRequest, _lastmile_v1_CreateCsrResponse, _lastmile_v1_CreateCsrRequest__Output, _lastmile_v1_CreateCsrResponse__Output>
  CreateKey: MethodDefinition<_lastmile_v1_CreateKeyRequest, _lastmile_v1_CreateKeyResponse, _lastmile_v1_CreateKeyRequest__Output, _lastmile_v1_CreateKeyResponse__Output>
  DeactivateKeyVersion: MethodDefinition<_lastmile_v1_DeactivateKeyVersionRequest, _lastmile_v1_DeactivateKeyVersionResponse, _lastmile_v1_DeactivateKeyVersionRequest__Output, _lastmile_v1_DeactivateKeyVersionResponse__Output>
  DeclarePinChange: MethodDefinition<_lastmile_v1_DeclarePinChangeRequest, _lastmile_v1_DeclarePinChangeResponse, _lastmile_v1_DeclarePinChangeRequest__Output, _lastmile_v1_DeclarePinChangeResponse__Output>
  DestroyKeyVersion: MethodDefinition<_lastmile_v1_DestroyKeyVersionRequest, _lastmile_v1_DestroyKeyVersionResponse, _lastmile_v1_DestroyKeyVersionRequest__Output, _lastmile_v1_DestroyKeyVersionResponse__Output>
  DiffConfiguration: MethodDefinition<_lastmile_v1_DiffConfigurationRequest, _lastmile_v1_DiffConfigurationResponse, _lastmile_v1_DiffConfigurationRequest__Output, _lastmile_v1_DiffConfigurationResponse__Output>
  DismissCertificates: MethodDefinition<_lastmile_v1_DismissCertificatesRequest, _lastmile_v1_DismissCertificatesResponse, _lastmile_v1_DismissCertificatesRequest__Output, _lastmile_v1_DismissCertificatesResponse__Output>
  DismissUnknownVersions: MethodDefinition<_lastmile_v1_DismissUnknownVersionsRequest, _lastmile_v1_DismissUnknownVersionsResponse, _lastmile_v1_DismissUnknownVersionsRequest__Output, _lastmile_v1_DismissUnknownVersionsResponse__Output>
  DrainBroker: MethodDefinition<_lastmile_v1_DrainBrokerRequest, _lastmile_v1_DrainBrokerResponse, _lastmile_v1_DrainBrokerRequest__Output, _lastmile_v1_DrainBrokerResponse__Output>
  DrainToken: MethodDefinition<_lastmile_v1_DrainTokenRequest, _lastmile_v1_DrainTokenResponse, _lastmile_v1_DrainTokenRequest__Output, _lastmile_v1_DrainTokenResponse__Output>
  ExpectFindings: MethodDefinition<_lastmile_v1_ExpectFindingsRequest, _lastmile_v1_ExpectFindingsResponse, _lastmile_v1_ExpectFindingsRequest__Output, _lastmile_v1_ExpectFindingsResponse__Output>
  ExplainPolicy: MethodDefinition<_lastmile_v1_ExplainPolicyRequest, _lastmile_v1_ExplainPolicyResponse, _lastmile_v1_ExplainPolicyRequest__Output, _lastmile_v1_ExplainPolicyResponse__Output>
  Freeze: MethodDefinition<_lastmile_v1_FreezeRequest, _lastmile_v1_FreezeResponse, _lastmile_v1_FreezeRequest__Output, _lastmile_v1_FreezeResponse__Output>
  GetKey: MethodDefinition<_lastmile_v1_GetKeyRequest, _lastmile_v1_GetKeyResponse, _lastmile_v1_GetKeyRequest__Output, _lastmile_v1_GetKeyResponse__Output>
  GetOutstanding: MethodDefinition<_lastmile_v1_GetOutstandingRequest, _lastmile_v1_GetOutstandingResponse, _lastmile_v1_GetOutstandingRequest__Output, _lastmile_v1_GetOutstandingResponse__Output>
  GetPolicy: MethodDefinition<_lastmile_v1_GetPolicyRequest, _lastmile_v1_GetPolicyResponse, _lastmile_v1_GetPolicyRequest__Output, _lastmile_v1_GetPolicyResponse__Output>
  GetPolicyStage: MethodDefinition<_lastmile_v1_GetPolicyStageRequest, _lastmile_v1_GetPolicyStageResponse, _lastmile_v1_GetPolicyStageRequest__Output, _lastmile_v1_GetPolicyStageResponse__Output>
  GetReadmission: MethodDefinition<_lastmile_v1_GetReadmissionRequest, _lastmile_v1_GetReadmissionResponse, _lastmile_v1_GetReadmissionRequest__Output, _lastmile_v1_GetReadmissionResponse__Output>
  GetStatus: MethodDefinition<_lastmile_v1_GetStatusRequest, _lastmile_v1_GetStatusResponse, _lastmile_v1_GetStatusRequest__Output, _lastmile_v1_GetStatusResponse__Output>
  GetTenantPolicy: MethodDefinition<_lastmile_v1_GetTenantPolicyRequest, _lastmile_v1_GetTenantPolicyResponse, _lastmile_v1_GetTenantPolicyRequest__Output, _lastmile_v1_GetTenantPolicyResponse__Output>
  GetUpgrade: MethodDefinition<_lastmile_v1_GetUpgradeRequest, _lastmile_v1_GetUpgradeResponse, _lastmile_v1_GetUpgradeRequest__Output, _lastmile_v1_GetUpgradeResponse__Output>
  GoOnWithout: MethodDefinition<_lastmile_v1_GoOnWithoutRequest, _lastmile_v1_GoOnWithoutResponse, _lastmile_v1_GoOnWithoutRequest__Output, _lastmile_v1_GoOnWithoutResponse__Output>
  HoldLogins: MethodDefinition<_lastmile_v1_HoldLoginsRequest, _lastmile_v1_HoldLoginsResponse, _lastmile_v1_HoldLoginsRequest__Output, _lastmile_v1_HoldLoginsResponse__Output>
  ImportKey: MethodDefinition<_lastmile_v1_ImportKeyRequest, _lastmile_v1_ImportKeyResponse, _lastmile_v1_ImportKeyRequest__Output, _lastmile_v1_ImportKeyResponse__Output>
  ListBudgets: MethodDefinition<_lastmile_v1_ListBudgetsRequest, _lastmile_v1_ListBudgetsResponse, _lastmile_v1_ListBudgetsRequest__Output, _lastmile_v1_ListBudgetsResponse__Output>
  ListCertificates: MethodDefinition<_lastmile_v1_ListCertificatesRequest, _lastmile_v1_ListCertificatesResponse, _lastmile_v1_ListCertificatesRequest__Output, _lastmile_v1_ListCertificatesResponse__Output>
  ListFormerMembers: MethodDefinition<_lastmile_v1_ListFormerMembersRequest, _lastmile_v1_ListFormerMembersResponse, _lastmile_v1_ListFormerMembersRequest__Output, _lastmile_v1_ListFormerMembersResponse__Output>
  ListFreezes: MethodDefinition<_lastmile_v1_ListFreezesRequest, _lastmile_v1_ListFreezesResponse, _lastmile_v1_ListFreezesRequest__Output, _lastmile_v1_ListFreezesResponse__Output>
  ListKeyConsumers: MethodDefinition<_lastmile_v1_ListKeyConsumersRequest, _lastmile_v1_ListKeyConsumersResponse, _lastmile_v1_ListKeyConsumersRequest__Output, _lastmile_v1_ListKeyConsumersResponse__Output>
  ListKeyVersions: MethodDefinition<_lastmile_v1_ListKeyVersionsRequest, _lastmile_v1_ListKeyVersionsResponse, _lastmile_v1_ListKeyVersionsRequest__Output, _lastmile_v1_ListKeyVersionsResponse__Output>
  ListOwners: MethodDefinition<_lastmile_v1_ListOwnersRequest, _lastmile_v1_ListOwnersResponse, _lastmile_v1_ListOwnersRequest__Output, _lastmile_v1_ListOwnersResponse__Output>
  ListPolicies: MethodDefinition<_lastmile_v1_ListPoliciesRequest, _lastmile_v1_ListPoliciesResponse, _lastmile_v1_ListPoliciesRequest__Output, _lastmile_v1_ListPoliciesResponse__Output>
  ListRotationPlans: MethodDefinition<_lastmile_v1_ListRotationPlansRequest, _lastmile_v1_ListRotationPlansResponse, _lastmile_v1_ListRotationPlansRequest__Output, _lastmile_v1_ListRotationPlansResponse__Output>
  ListRotations: MethodDefinition<_lastmile_v1_ListRotationsRequest, _lastmile_v1_ListRotationsResponse, _lastmile_v1_ListRotationsRequest__Output, _lastmile_v1_ListRotationsResponse__Output>
  ListTokenChanges: MethodDefinition<_lastmile_v1_ListTokenChangesRequest, _lastmile_v1_ListTokenChangesResponse, _lastmile_v1_ListTokenChangesRequest__Output, _lastmile_v1_ListTokenChangesResponse__Output>
  ListTokenObjects: MethodDefinition<_lastmile_v1_ListTokenObjectsRequest, _lastmile_v1_ListTokenObjectsResponse, _lastmile_v1_ListTokenObjectsRequest__Output, _lastmile_v1_ListTokenObjectsResponse__Output>
  ListTokens: MethodDefinition<_lastmile_v1_ListTokensRequest, _lastmile_v1_ListTokensResponse, _lastmile_v1_ListTokensRequest__Output, _lastmile_v1_ListTokensResponse__Output>
  ListUnknownVersions: MethodDefinition<_lastmile_v1_ListUnknownVersionsRequest, _lastmile_v1_ListUnknownVersionsResponse, _lastmile_v1_ListUnknownVersionsRequest__Output, _lastmile_v1_ListUnknownVersionsResponse__Output>
  LowerMinDecryptVersion: MethodDefinition<_lastmile_v1_LowerMinDecryptVersionRequest, _lastmile_v1_LowerMinDecryptVersionResponse, _lastmile_v1_LowerMinDecryptVersionRequest__Output, _lastmile_v1_LowerMinDecryptVersionResponse__Output>
  PauseRotation: MethodDefinition<_lastmile_v1_PauseRotationRequest, _lastmile_v1_PauseRotationResponse, _lastmile_v1_PauseRotationRequest__Output, _lastmile_v1_PauseRotationResponse__Output>
  PauseRotationPlan: MethodDefinition<_lastmile_v1_PauseRotationPlanRequest, _lastmile_v1_PauseRotationPlanResponse, _lastmile_v1_PauseRotationPlanRequest__Output, _lastmile_v1_PauseRotationPlanResponse__Output>
  PlanRotations: MethodDefinition<_lastmile_v1_PlanRotationsRequest, _lastmile_v1_PlanRotationsResponse, _lastmile_v1_PlanRotationsRequest__Output, _lastmile_v1_PlanRotationsResponse__Output>
  PrepareKeyVersion: MethodDefinition<_lastmile_v1_PrepareKeyVersionRequest, _lastmile_v1_PrepareKeyVersionResponse, _lastmile_v1_PrepareKeyVersionRequest__Output, _lastmile_v1_PrepareKeyVersionResponse__Output>
  ProposePolicy: MethodDefinition<_lastmile_v1_ProposePolicyRequest, _lastmile_v1_ProposePolicyResponse, _lastmile_v1_ProposePolicyRequest__Output, _lastmile_v1_ProposePolicyResponse__Output>
  RaiseMinDecryptVersion: MethodDefinition<_lastmile_v1_RaiseMinDecryptVersionRequest, _lastmile_v1_RaiseMinDecryptVersionResponse, _lastmile_v1_RaiseMinDecryptVersionRequest__Output, _lastmile_v1_RaiseMinDecryptVersionResponse__Output>
  ReadmitToken: MethodDefinition<_lastmile_v1_ReadmitTokenRequest, _lastmile_v1_ReadmitTokenResponse, _lastmile_v1_ReadmitTokenRequest__Output, _lastmile_v1_ReadmitTokenResponse__Output>
  RebuildAuditIndex: MethodDefinition<_lastmile_v1_RebuildAuditIndexRequest, _lastmile_v1_RebuildAuditIndexResponse, _lastmile_v1_RebuildAuditIndexRequest__Output, _lastmile_v1_RebuildAuditIndexResponse__Output>
  RecordFinalLog: MethodDefinition<_lastmile_v1_RecordFinalLogRequest, _lastmile_v1_RecordFinalLogResponse, _lastmile_v1_RecordFinalLogRequest__Output, _lastmile_v1_RecordFinalLogResponse__Output>
  ReleaseLogins: MethodDefinition<_lastmile_v1_ReleaseLoginsRequest, _lastmile_v1_ReleaseLoginsResponse, _lastmile_v1_ReleaseLoginsRequest__Output, _lastmile_v1_ReleaseLoginsResponse__Output>
  ReloadConfiguration: MethodDefinition<_lastmile_v1_ReloadConfigurationRequest, _lastmile_v1_ReloadConfigurationResponse, _lastmile_v1_ReloadConfigurationRequest__Output, _lastmile_v1_ReloadConfigurationResponse__Output>
  ReloadPolicy: MethodDefinition<_lastmile_v1_ReloadPolicyRequest, _lastmile_v1_ReloadPolicyResponse, _lastmile_v1_ReloadPolicyRequest__Output, _lastmile_v1_ReloadPolicyResponse__Output>
  RemoveClusterMember: MethodDefinition<_lastmile_v1_RemoveClusterMemberRequest, _lastmile_v1_RemoveClusterMemberResponse, _lastmile_v1_RemoveClusterMemberRequest__Output, _lastmile_v1_RemoveClusterMemberResponse__Output>
  ReplenishKey: MethodDefinition<_lastmile_v1_ReplenishKeyRequest, _lastmile_v1_ReplenishKeyResponse, _lastmile_v1_ReplenishKeyRequest__Output, _lastmile_v1_ReplenishKeyResponse__Output>
  ResumeKeyVersion: MethodDefinition<_lastmile_v1_ResumeKeyVersionRequest, _lastmile_v1_ResumeKeyVersionResponse, _lastmile_v1_ResumeKeyVersionRequest__Output, _lastmile_v1_ResumeKeyVersionResponse__Output>
  ResumeRotation: MethodDefinition<_lastmile_v1_ResumeRotationRequest, _lastmile_v1_ResumeRotationResponse, _lastmile_v1_ResumeRotationRequest__Output, _lastmile_v1_ResumeRotationResponse__Output>
  ResumeRotationPlan: MethodDefinition<_lastmile_v1_ResumeRotationPlanRequest, _lastmile_v1_ResumeRotationPlanResponse, _lastmile_v1_ResumeRotationPlanRequest__Output, _lastmile_v1_ResumeRotationPlanResponse__Output>
  RetireKeyVersions: MethodDefinition<_lastmile_v1_RetireKeyVersionsRequest, _lastmile_v1_RetireKeyVersionsResponse, _lastmile_v1_RetireKeyVersionsRequest__Output, _lastmile_v1_RetireKeyVersionsResponse__Output>
  RevokeCertificates: MethodDefinition<_lastmile_v1_RevokeCertificatesRequest, _lastmile_v1_RevokeCertificatesResponse, _lastmile_v1_RevokeCertificatesRequest__Output, _lastmile_v1_RevokeCertificatesResponse__Output>
  RewriteJournal: MethodDefinition<_lastmile_v1_RewriteJournalRequest, _lastmile_v1_RewriteJournalResponse, _lastmile_v1_RewriteJournalRequest__Output, _lastmile_v1_RewriteJournalResponse__Output>
  RollBackBroker: MethodDefinition<_lastmile_v1_RollBackBrokerRequest, _lastmile_v1_RollBackBrokerResponse, _lastmile_v1_RollBackBrokerRequest__Output, _lastmile_v1_RollBackBrokerResponse__Output>
  RollBackRotation: MethodDefinition<_lastmile_v1_RollBackRotationRequest, _lastmile_v1_RollBackRotationResponse, _lastmile_v1_RollBackRotationRequest__Output, _lastmile_v1_RollBackRotationResponse__Output>
  RotateKey: MethodDefinition<_lastmile_v1_RotateKeyRequest, _lastmile_v1_RotateKeyResponse, _lastmile_v1_RotateKeyRequest__Output, _lastmile_v1_RotateKeyResponse__Output>
  RotateLogKey: MethodDefinition<_lastmile_v1_RotateLogKeyRequest, _lastmile_v1_RotateLogKeyResponse, _lastmile_v1_RotateLogKeyRequest__Output, _lastmile_v1_RotateLogKeyResponse__Output>
  SetTenantPolicy: MethodDefinition<_lastmile_v1_SetTenantPolicyRequest, _lastmile_v1_SetTenantPolicyResponse, _lastmile_v1_SetTenantPolicyRequest__Output, _lastmile_v1_SetTenantPolicyResponse__Output>
  SnapshotState: MethodDefinition<_lastmile_v1_SnapshotStateRequest, _lastmile_v1_SnapshotStateResponse, _lastmile_v1_SnapshotStateRequest__Output, _lastmile_v1_SnapshotStateResponse__Output>
  StartRotationPlan: MethodDefinition<_lastmile_v1_StartRotationPlanRequest, _lastmile_v1_StartRotationPlanResponse, _lastmile_v1_StartRotationPlanRequest__Output, _lastmile_v1_StartRotationPlanResponse__Output>
  SuspendKeyVersion: MethodDefinition<_lastmile_v1_SuspendKeyVersionRequest, _lastmile_v1_SuspendKeyVersionResponse, _lastmile_v1_SuspendKeyVersionRequest__Output, _lastmile_v1_SuspendKeyVersionResponse__Output>
  SwapModule: MethodDefinition<_lastmile_v1_SwapModuleRequest, _lastmile_v1_SwapModuleResponse, _lastmile_v1_SwapModuleRequest__Output, _lastmile_v1_SwapModuleResponse__Output>
  TakeOffReplicas: MethodDefinition<_lastmile_v1_TakeOffReplicasRequest, _lastmile_v1_TakeOffReplicasResponse, _lastmile_v1_TakeOffReplicasRequest__Output, _lastmile_v1_TakeOffReplicasResponse__Output>
  UnblockToken: MethodDefinition<_lastmile_v1_UnblockTokenRequest, _lastmile_v1_UnblockTokenResponse, _lastmile_v1_UnblockTokenRequest__Output, _lastmile_v1_UnblockTokenResponse__Output>
  UndrainToken: MethodDefinition<_lastmile_v1_UndrainTokenRequest, _lastmile_v1_UndrainTokenResponse, _lastmile_v1_UndrainTokenRequest__Output, _lastmile_v1_UndrainTokenResponse__Output>
  Unfreeze: MethodDefinition<_lastmile_v1_UnfreezeRequest, _lastmile_v1_UnfreezeResponse, _lastmile_v1_UnfreezeRequest__Output, _lastmile_v1_UnfreezeResponse__Output>
  UpgradeBroker: MethodDefinition<_lastmile_v1_UpgradeBrokerRequest, _lastmile_v1_UpgradeBrokerResponse, _lastmile_v1_UpgradeBrokerRequest__Output, _lastmile_v1_UpgradeBrokerResponse__Output>
}
