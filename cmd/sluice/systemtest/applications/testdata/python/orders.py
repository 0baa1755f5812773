"""A list with pages, from Django REST framework."""

from django.conf import settings
from django.core.wsgi import get_wsgi_application

settings.configure(
    ALLOWED_HOSTS=["api.example.com"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="protects nothing",
    REST_FRAMEWORK={"DEFAULT_AUTHENTICATION_CLASSES": [], "UNAUTHENTICATED_USER": None, "PAGE_SIZE": 2},
)
application = get_wsgi_application()

# These modules read the settings when they are imported.
from django.urls import path
from rest_framework.decorators import api_view
from rest_framework.pagination import PageNumberPagination
from rest_framework.response import Response


@api_view(["GET", "POST"])
def orders(request):
    if request.method == "POST":
        return Response(request.data)
    pages = PageNumberPagination()
    return pages.get_paginated_response(pages.paginate_queryset([1, 2, 3, 4, 5], request))


urlpatterns = [path("orders/", orders)]
