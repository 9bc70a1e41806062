/**
 * The storage classes of S3 that Copyset has: one for a bucket's ordinary placement, and one for its cold placement.
 */

export const coldClass = 'STANDARD_IA';
export const storageClassHeader = 'x-amz-storage-class';

export function storageClassOf({ isCold }: { readonly isCold?: boolean | undefined }): string {
  return isCold === true ? coldClass : 'STANDARD';
}

/** Whether a request or a reply with this class is about a cold object. Every other class means `STANDARD`. */
export function isColdClass(storageClass: string | undefined): boolean {
  return storageClass?.toUpperCase() === coldClass;
}
