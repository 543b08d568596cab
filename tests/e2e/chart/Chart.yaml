apiVersion: v2
name: shop
description: An ordinary application, which a guest must run without any setting.
version: 0.1.0
