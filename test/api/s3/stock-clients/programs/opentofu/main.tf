# The endpoint, the region and the access key come from the AWS_ variables of the environment.
terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }

  backend "s3" {
    bucket                      = "state"
    key                         = "releases.tfstate"
    encrypt                     = true
    use_lockfile                = true
    use_path_style              = true
    skip_credentials_validation = true
    skip_requesting_account_id  = true
  }
}

provider "aws" {
  s3_use_path_style           = true
  skip_credentials_validation = true
  skip_requesting_account_id  = true
}

resource "aws_s3_bucket" "releases" {
  bucket              = "releases"
  object_lock_enabled = true
  force_destroy       = true
}

resource "aws_s3_bucket_server_side_encryption_configuration" "releases" {
  bucket = aws_s3_bucket.releases.id
  rule {
    apply_server_side_encryption_by_default {
      sse_algorithm = "AES256"
    }
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "releases" {
  bucket = aws_s3_bucket.releases.id
  rule {
    id     = "checkpoints"
    status = "Enabled"
    filter {
      and {
        prefix = "checkpoints/"
        tags   = { keep = "no" }
      }
    }
    expiration {
      days = 30
    }
  }
  rule {
    id     = "leftovers"
    status = "Enabled"
    filter {}
    noncurrent_version_expiration {
      noncurrent_days = 7
    }
    abort_incomplete_multipart_upload {
      days_after_initiation = 1
    }
  }
}

resource "aws_s3_bucket_object_lock_configuration" "releases" {
  bucket = aws_s3_bucket.releases.id
  rule {
    default_retention {
      mode = "GOVERNANCE"
      days = 1
    }
  }
}

resource "aws_s3_object" "license" {
  bucket                        = aws_s3_bucket.releases.id
  key                           = "LICENSE"
  content                       = "All rights reserved."
  object_lock_legal_hold_status = "ON"
  force_destroy                 = true
  depends_on = [
    aws_s3_bucket_server_side_encryption_configuration.releases,
    aws_s3_bucket_object_lock_configuration.releases,
  ]
  lifecycle {
    # The object gets these from the bucket's default retention.
    ignore_changes = [object_lock_mode, object_lock_retain_until_date]
  }
}
